package kafkaapi

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

func (w *world) remove(keys ...string) {
	if err := w.Delete(context.Background(), keys...); err != nil {
		w.t.Fatal(err)
	}
}

func TestOffsetsOutsideTheLog(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10, 20).Tail(20, 25)
		l.Start = 10
		w.store()
		writes := w.Count("put") + w.Count("delete")
		c := w.start()

		c.expect(9, 9, kerr.OffsetOutOfRange)
		c.expect(-1, -1, kerr.OffsetOutOfRange)
		c.expect(10, 25, nil)
		c.expect(30, 30, nil) // the cluster is ahead of the store
		wantCode(t, "an unknown partition", c.fetchAll("t", 25, 0)[1].ErrorCode, kerr.UnknownTopicOrPartition)
		if w.Count("put")+w.Count("delete") != writes {
			t.Error("the server has written to the store")
		}

		l.Tail(25, 40)
		w.publish()
		c.expect(30, 40, nil)
	})
}

// An older record after a gap does not show that the gap has only old records.
func TestTimeInAGap(t *testing.T) {
	for _, isKnown := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			log := newWriter(w.replica.Log("t-0"))
			for _, timestamp := range []int64{1000, 3000, 1500, 4000} {
				log.send(noProducer, false, 0, timestamp)
				log.roll()
			}
			l := log.log
			w.remove(l.Key(l.Markers[1], bucket.LogSuffix))
			if !isKnown {
				l.Markers = slices.Delete(l.Markers, 1, 2)
			}
			w.replica.Claim(24 * time.Hour)
			w.store()
			c := w.start()

			c.wantOffset(500, 0)
			wantCode(t, "a time in the gap", c.listOffset(2000).ErrorCode, kerr.InvalidRecord)
			if isKnown {
				c.wantOffset(3500, 3)
			}
		})
	}
}

func TestGap(t *testing.T) {
	for _, committed := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			l := w.replica.Log("t-0").Upload(0, 10, 20, 30)
			w.store()
			w.remove(l.Key(l.Markers[1], bucket.LogSuffix))
			c := w.start()
			c.committed = committed

			c.expect(0, 10, kerr.InvalidRecord)
			c.expect(15, 15, kerr.InvalidRecord)
			c.expect(20, 30, nil)
			c.wantOffset(latestOffset, 30)
			if text := w.log.String(); !strings.Contains(text, "offsets 10 to 19") {
				t.Errorf("the log does not name the gap: %s", text)
			}
		})
	}
}

// The marker of a transaction is in a gap, so its records may be aborted.
func TestTransactionBeforeGap(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := newWriter(w.replica.Log("t-0"))
		log.send(noProducer, false, 0, 1000)
		log.send(1, false, 0, 1001)
		log.roll()
		log.end(1, kafka.Abort, 2000)
		log.roll()
		log.send(1, false, 0, 3000)
		log.end(1, kafka.Commit, 3001)
		log.roll()
		w.store()
		w.remove(log.log.Key(log.log.Markers[1], bucket.LogSuffix))
		c := w.start()
		c.committed = true

		c.expect(0, 1, kerr.InvalidRecord)
		c.expect(3, 4, nil)
		c.wantOffset(1001, 1)
		wantCode(t, "a time in the gap", c.listOffset(1500).ErrorCode, kerr.InvalidRecord)
		c.wantOffset(3001, 4)
	})
}

func TestDamagedObjects(t *testing.T) {
	flip := func(data []byte) []byte {
		data[len(data)/2] ^= 1
		return data
	}
	t.Run("the only copy of a segment", func(t *testing.T) {
		inBubble(t, func(t *testing.T, w *world) {
			l := w.replica.Log("t-0").Upload(0, 10, 11, 20)
			w.store()
			w.Corrupt(l.Key(l.Markers[1], bucket.LogSuffix), flip)
			w.start().expect(0, 10, kerr.InvalidRecord)
		})
	})
	t.Run("the only copy of a piece", func(t *testing.T) {
		inBubble(t, func(t *testing.T, w *world) {
			w.replica.Log("t-0").Upload(0, 10).Tail(10, 15, 20, 25)
			w.Corrupt(w.store()[1], flip)
			w.start().expect(0, 15, kerr.InvalidRecord)
		})
	})
	t.Run("a segment that another replica has with other boundaries", func(t *testing.T) {
		inBubble(t, func(t *testing.T, w *world) {
			l := w.replica.Log("t-0").Upload(0, 10, 30, 40)
			w.store()
			other := w.Replica("b", 2, 0)
			other.Log("t-0").Upload(0, 10, 20, 30)
			other.PutManifests()
			w.Corrupt(l.Key(l.Markers[1], bucket.LogSuffix), flip)
			w.start().expect(0, 40, nil)
		})
	})
}

// An index that points behind the wanted batch must not make a consumer skip it.
func TestWrongIndex(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := newWriter(w.replica.Log("t-0"))
		log.send(noProducer, false, 0, 1000, 1000)
		log.send(noProducer, false, 100_000, 1001)
		position := len(log.active)
		log.send(noProducer, false, 0, 1002)
		index := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 1}, uint32(position))
		log.log.Store(0, 3, log.active, map[string][]byte{".index": index})
		w.store()
		w.start().expect(2, 4, nil)
	})
}

// A segment whose upload has overtaken an earlier one is a part of the tail.
func TestSegmentInTail(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10).Upload(20, 30).Tail(10, 23).Tail(30, 35)
		w.store()
		c := w.start()
		c.expect(0, 35, nil)
		c.expect(25, 35, nil)
	})
}

func TestOldMessageFormats(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		old, _, next := segmenttest.KafkaOld(0, 50, 1, 300)
		w.replica.Log("t-0").Store(0, next-1, old, nil)
		w.store()
		if got := w.start().fetch(0); !slices.Equal(got.RecordBatches, old) || got.HighWatermark != int64(next) {
			t.Errorf("got %d bytes and the end %d, want %d and %d", len(got.RecordBatches), got.HighWatermark, len(old), next)
		}
	})
}

func TestBatchAboveAllLimits(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.server.Memory, w.memory = 1<<20, 1<<20
		log := newWriter(w.replica.Log("t-0"))
		for range 2 {
			log.send(noProducer, false, 10, 1000)
			log.send(1, false, 3<<20, 1001)
			log.end(1, kafka.Commit, 1002)
			if log.base == 0 {
				log.roll()
			}
		}
		log.backUp()
		w.store()

		c := w.start()
		c.committed = true
		c.wantRecords(0, log.visible(0, 6, true), 6)
		c.wantOffset(1001, 1)
	})
}

func TestResponseStaysWithinItsLimits(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.server.Memory = 1 << 20 // a response gets the minimum
		offsets := make([]int64, 8)
		for _, name := range []string{"t-0", "t-1", "t-2", "t-3", "t-4", "t-5", "t-6", "t-7"} {
			log := newWriter(w.replica.Log(name))
			for range 20 {
				log.send(noProducer, false, 10_000, 1000)
			}
			log.roll()
		}
		w.store()
		c := w.start()
		c.limit = 100_000

		for range 20 {
			var total int
			for i, p := range c.fetchAll("t", offsets...) {
				_, offsets[i] = c.decode(p, offsets[i])
				total += len(p.RecordBatches)
				if len(p.RecordBatches) > int(c.limit) {
					t.Errorf("partition %d has %d bytes", i, len(p.RecordBatches))
				}
			}
			if total > minFetchSize {
				t.Errorf("a response has %d bytes", total)
			}
		}
		if slices.Min(offsets) != 20 {
			t.Errorf("the consumer has reached the offsets %v, want 20", offsets)
		}
	})
}

// The download of a damaged piece takes longer than a response with other records waits.
func TestLossIsReportedBesideABusyPartition(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10)
		w.replica.Log("t-1").Tail(0, 10)
		pack := w.store()[0]
		content, _ := w.Bytes(pack)
		w.Object(pack, make([]byte, len(content)), nil)
		w.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && key == pack {
				time.Sleep(4*linger + time.Millisecond)
			}
			return nil
		})

		c := w.start()
		for range 500 {
			if c.fetchAll("t", 0, 0)[1].ErrorCode == kerr.InvalidRecord.Code {
				return
			}
		}
		t.Error("the client has not learned of the loss")
	})
}

// compactedLog has a transaction without a marker, of which the cleaner has kept a record.
func compactedLog(w *world) *writer {
	log := newWriter(w.replica.Log("t-0"))
	log.next = 3
	log.send(1, false, 0, 1000)
	log.roll()
	log.next, log.base = 8, 8
	log.send(1, false, 0, 1001)
	log.send(noProducer, false, 0, 1002)
	log.roll()
	log.log.Compacted, log.log.Contiguous = true, true
	log.log.Cleaner = &bucket.CleanerProgress{Offset: 8}
	return log
}

func TestCompactedLog(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := compactedLog(w)
		log.send(2, false, 0, 1003) // this one is open
		log.backUp()
		w.store()
		c := w.start()

		c.wantRecords(0, log.visible(0, 11, false), 11)
		c.committed = true
		c.wantRecords(0, log.visible(0, 10, false), 10)
		c.wantRecords(5, log.visible(5, 10, false), 10)
		c.wantOffset(latestOffset, 10)
	})
}

func (w *world) returnTo(r logview.Range) {
	w.follow.Past = func(context.Context, *catalog.Catalog) (follow.Past, error) {
		return follow.Past{Cluster: catalogtest.Cluster, Topics: map[string]follow.PastTopic{"t": {ID: catalogtest.TopicID, Ranges: []logview.Range{r}}}}, nil
	}
}

func TestRecoveryPoint(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := newWriter(w.replica.Log("t-0"))
		log.send(noProducer, false, 0, 1000, 1001)
		log.send(1, false, 0, 1002)
		log.send(noProducer, false, 0, 1003)
		log.end(1, kafka.Commit, 1004)
		log.roll()
		w.store()
		w.returnTo(logview.Range{Start: 1, End: 4})
		c := w.start()

		log.send(noProducer, false, 0, 1005)
		log.backUp()
		w.replica.Log("later-0").Upload(0, 5)
		w.publish()

		c.expect(1, 4, nil)
		c.expect(0, 0, kerr.OffsetOutOfRange)
		c.committed = true // the transaction was open at the point
		c.wantRecords(1, []written{log.records[1], log.records[3]}, 4)
		c.wantOffset(latestOffset, 4)
		c.wantOffset(1004, -1)
		if names := c.topicNames(); !slices.Equal(names, []string{"t"}) {
			t.Errorf("got the topics %v", names)
		}

		w.returnTo(logview.Range{End: 4, Losses: []string{"the store lacks the rest"}})
		w.start().expect(0, 4, kerr.InvalidRecord)
	})
}

// The cleaner has removed the last records before the point. The consumer still reaches the end.
func TestRecoveryPointOfCompactedLog(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := compactedLog(w)
		w.store()
		w.returnTo(logview.Range{End: 6})
		c := w.start()
		c.committed = true
		c.wantRecords(0, log.records[:1], 6)
	})
}

func TestRemovedRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10, 20).Remove(10, time.Hour)
		w.store()
		w.start().wantOffset(earliestOffset, 10)

		w.follow.IncludeRemoved = true
		c := w.start()
		c.wantOffset(earliestOffset, 0)
		c.expect(0, 20, nil)
	})
}

func TestOutageIsADelay(t *testing.T) {
	hooks := map[string]func(context.Context, time.Time) error{
		"errors":              func(context.Context, time.Time) error { return objstore.ErrTransient },
		"expired credentials": func(context.Context, time.Time) error { return objstore.ErrAuth },
		"no response": func(ctx context.Context, until time.Time) error {
			select {
			case <-ctx.Done():
			case <-time.After(time.Until(until)):
			}
			return objstore.ErrTransient
		},
	}
	for name, fail := range hooks {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				l := w.replica.Log("t-0").Upload(0, 10, 20).Tail(20, 25)
				l.Snapshot = kafka.EmptySnapshot()
				w.store()
				c := w.start()
				c.committed = true
				c.wantOffset(earliestOffset, 0)

				until := time.Now().Add(2 * time.Minute)
				w.SetHook(func(ctx context.Context, _, _ string) error {
					if time.Now().Before(until) {
						return fail(ctx, until)
					}
					return nil
				})
				for time.Until(until) > 4*storeTimeout {
					began := time.Now()
					for _, offset := range []int64{10, 20} {
						if p := c.fetch(offset); p.ErrorCode != kerr.NotLeaderForPartition.Code {
							t.Fatalf("got %+v during the outage", p)
						}
					}
					wantCode(t, "the offset of a time", c.listOffset(0).ErrorCode, kerr.LeaderNotAvailable)
					wantCode(t, "the topic", c.metadata("t").Topics[0].ErrorCode, nil)
					if took := time.Since(began); took > 4*storeTimeout {
						t.Fatalf("four requests took %v", took)
					}
				}

				time.Sleep(time.Until(until) + pollInterval)
				c.expect(0, 25, nil)
			})
		})
	}
}

func TestSlowPartitionDoesNotDelayOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		slow := w.replica.Log("t-0").Upload(0, 10)
		w.replica.Log("t-1").Upload(0, 10)
		w.store()
		w.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && key == slow.Key(slow.Markers[0], bucket.LogSuffix) {
				time.Sleep(5 * time.Second)
			}
			return nil
		})
		c := w.start()

		began := time.Now()
		got := c.fetchAll("t", 0, 0)
		if len(got[0].RecordBatches) > 0 || len(got[1].RecordBatches) == 0 || time.Since(began) > linger {
			t.Errorf("got %+v after %v", got, time.Since(began))
		}
		c.expect(0, 10, nil)
	})
}

func TestProducersAreRefused(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10)
		w.store()
		c := w.start()

		request := &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: make([]kmsg.ProduceRequestTopicPartition, 1)}}}
		wantCode(t, "a record", ask[*kmsg.ProduceResponse](c, request).Topics[0].Partitions[0].ErrorCode, kerr.PolicyViolation)
		wantCode(t, "a producer id", ask[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{}).ErrorCode, kerr.ClusterAuthorizationFailed)

		request.Acks = 0
		if _, err := c.try(request); err == nil {
			t.Error("a producer that wants no response has kept its connection")
		}
	})
}
