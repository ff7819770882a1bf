package kafkaapi

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// delayReads gives the reads of the keys with a substring a latency.
func (w *world) delayReads(substring string, latency time.Duration) {
	w.SetHook(func(ctx context.Context, op, key string) error {
		if op != "put" && strings.Contains(key, substring) {
			select {
			case <-time.After(latency):
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	})
}

func (w *world) wantLogged(text string, want bool) {
	w.t.Helper()
	if strings.Contains(w.log.String(), text) != want {
		w.t.Errorf("the log should have %q: %v\n%s", text, want, &w.log)
	}
}

// A job that reads up to the watermarks of its fetches must not end early.
func TestWatermarksWhileALogIsBuilt(t *testing.T) {
	for _, committed := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			w.replica.Log("t-0").Tail(0, 10)
			slow := w.replica.Log("t-1").Tail(0, 10)
			w.store()
			w.delayReads("/t-1", 200*time.Millisecond)
			c := w.start()
			c.committed = committed

			check := func() {
				t.Helper()
				p := c.fetchAll("t", 0, 0)[1]
				if p.ErrorCode != 0 || p.HighWatermark != 10 || p.LastStableOffset != 10 || p.LogStartOffset != 0 {
					t.Errorf("got %+v, want the offsets 0 and 10", p)
				}
			}
			check()

			w.delayReads("/t-1", 2*time.Second)
			slow.Upload(0, 20)
			w.store()
			time.Sleep(time.Until(time.Now().Truncate(pollInterval).Add(pollInterval + time.Second)))
			began := time.Now()
			check()
			if took := time.Since(began); took > 0 {
				t.Errorf("the fetch has waited %v for the new version", took)
			}
		})
	}
}

func TestSlowBuildDoesNotStallOtherPartitions(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.replica.Log("t-1").Tail(0, 10)
		w.store()
		c := w.start()
		w.delayReads("/t-1", time.Hour)

		began := time.Now()
		got := c.fetchAll("t", 0, 0)
		if took := time.Since(began); len(got[0].RecordBatches) == 0 || took > time.Second {
			t.Errorf("got %+v after %v", got[0], took)
		}
		wantCode(t, "the slow partition", got[1].ErrorCode, kerr.NotLeaderForPartition)
	})
}

// A consumer whose lag is 0 by the last stable offset has all committed records.
func TestStableOffsetStaysAheadOfTheConsumer(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		log := newWriter(w.replica.Log("t-0"))
		for range 5 {
			log.send(1, false, 0, 1000)
			log.end(1, kafka.Commit, 1000)
			log.backUp()
		}
		w.store()
		c := w.start()
		c.committed = true

		for offset := int64(0); offset < 10; {
			p := c.fetch(offset)
			_, offset = c.decode(p, offset)
			if p.LastStableOffset < min(offset+1, 10) || p.LastStableOffset > 10 {
				t.Fatalf("at offset %d, the last stable offset is %d", offset, p.LastStableOffset)
			}
		}
	})
}

// brod takes an empty response below the last stable offset for compaction, and skips an offset.
func TestNoEmptyFetchBelowTheEnd(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10)
		w.store()
		c := w.start()
		c.wantOffset(latestOffset, 10)

		w.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		wantCode(t, "below the end", c.fetch(0).ErrorCode, kerr.NotLeaderForPartition)
		wantCode(t, "at the end", c.fetch(10).ErrorCode, nil)

		time.AfterFunc(storeTimeout/2, func() { w.SetHook(nil) })
		if p := c.fetch(0); len(p.RecordBatches) == 0 {
			t.Errorf("the fetch has not waited for the end of a short outage: %+v", p)
		}
	})
}

func (w *world) recreateTopic(end uint64) {
	w.replica.Topic = otherTopicID
	w.replica.Log("t-0").Tail(0, end)
	w.publish()
}

func TestCommitAfterTheTopicWasRecreated(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		fetching := w.start()
		committing := fetching.another()
		fetching.expect(0, 10, nil)
		w.recreateTopic(12)

		wantCode(t, "a commit before the next fetch", committing.commit(10, ""), kerr.UnknownTopicOrPartition)
		committing.wantCommitted(-1)

		fetching.expect(10, 10, kerr.OffsetOutOfRange)
		fetching.limit = 1
		fetching.fetch(0)
		wantCode(t, "a late commit of the old records", committing.commit(10, ""), kerr.UnknownTopicOrPartition)
		committing.wantCommitted(-1)

		fetching.expect(1, 12, nil)
		wantCode(t, "the same after a prefetch of the new records", committing.commit(10, ""), kerr.UnknownTopicOrPartition)
		committing.wantCommitted(-1)

		time.Sleep(maxProcessing + time.Second)
		wantCode(t, "a commit of the new records", committing.commit(10, ""), nil)
		committing.wantCommitted(10)
	})
}

// The offsets that a consumer commits show when it has finished the old records.
func TestCommitOfARecreatedTopicApplies(t *testing.T) {
	for name, offsets := range map[string][]int64{"below the last commit": {3, 8, 9}, "beyond the old records": {11, 9}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				w.replica.Log("t-0").Tail(0, 10)
				w.store()
				c := w.start()
				c.expect(0, 10, nil)
				c.commit(8, "")
				w.recreateTopic(12)

				wantCode(t, "a repeated commit", c.commit(8, ""), nil)
				c.expect(0, 12, nil)
				wantCode(t, "a commit of either topic", c.commit(9, ""), kerr.UnknownTopicOrPartition)
				c.wantCommitted(-1)

				for _, offset := range offsets {
					wantCode(t, "a commit of the new records", c.commit(offset, ""), nil)
					c.wantCommitted(offset)
				}
			})
		})
	}
}

func TestNewConnectionAfterTheTopicWasRecreated(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		c := w.start()
		c.metadata()
		fetching := c.another()
		fetching.expect(0, 10, nil)
		fetching.conn.Close()
		w.recreateTopic(12)

		c.another().expect(10, 10, kerr.OffsetOutOfRange)
		c.another().expect(12, 12, nil) // after a reset to the end
	})
}

// The coordinator sees none of the consumer's fetches.
func TestCommitAfterAPeersTopicWasRecreated(t *testing.T) {
	for name, next := range map[string]int64{"a lower offset": 3, "a higher offset, much later": 12} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				w.replica.Log("t-0").Tail(0, 10)
				w.store()
				w.server.Peers.All = []Address{{"replica", 9092}, {"b", 9092}, {"c", 9092}, {"d", 9092}, {"e", 9092}, {"f", 9092}, {"g", 9092}}
				c := w.start()
				wantCode(t, "a fetch", c.fetch(0).ErrorCode, kerr.NotLeaderForPartition)
				observer := c.another()
				observer.id = "observer"

				c.wantCommitted(-1)
				w.recreateTopic(12)
				c.wantCommitted(-1) // does not move the client's position
				wantCode(t, "a commit of the old records", c.commit(10, ""), kerr.UnknownTopicOrPartition)
				observer.wantCommitted(-1)

				if next > 10 {
					time.Sleep(6 * time.Minute)
				}
				wantCode(t, "a commit of the new records", c.commit(next, ""), nil)
				observer.wantCommitted(next)
			})
		})
	}
}

func TestCommitKeepsItsLeaderEpoch(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 5, 10)
		w.store()
		w.stateDir = t.TempDir()
		c := w.start()
		c.commit(10, "")
		c.wantCommitted(10) // without the epoch, which the log does not know
		c.stopServer()

		l.Epochs, l.Pieces = [][2]uint64{{0, 0}, {10, 5}}, l.Pieces[:1]
		w.store()
		request := &kmsg.OffsetFetchRequest{Group: "g"}
		if got := ask[*kmsg.OffsetFetchResponse](w.start(), request).Topics[0].Partitions[0]; got.LeaderEpoch != 9 {
			t.Errorf("got %+v, with which the client cannot detect the truncation", got)
		}
	})
}

// Kafka's tool lowers the offsets of a reset to the end offset.
func TestEndOffsetIsThatOfTheStore(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 10)
		w.store()
		c := w.start()
		c.wantOffset(latestOffset, 10)

		time.Sleep(2 * time.Second)
		l.Tail(10, 20)
		w.store()
		c.wantOffset(latestOffset, 20)

		before := w.Count("list")
		for range 100 {
			time.Sleep(pollInterval / 10)
			c.listOffset(latestOffset)
		}
		if n := w.Count("list") - before; n > 2*25 {
			t.Errorf("frequent requests have caused %d LISTs in ten intervals", n)
		}
	})
}

func TestCommitBeyondTheEndIsLogged(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		c := w.start()

		c.commit(10, "")
		w.wantLogged("ResetInvalidOffsets", false)
		c.deleteGroup()
		c.commit(11, "")
		w.wantLogged("ResetInvalidOffsets", true)
	})
}

func TestLaterCommitsBuildNoLog(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.stateDir = t.TempDir()
		c := w.start()
		c.commit(10, "")
		c.stopServer()

		c = w.start()
		before := w.Count("list")
		wantCode(t, "a commit", c.commit(11, ""), nil)
		if n := w.Count("list") - before; n > 0 {
			t.Errorf("the commit has caused %d LISTs", n)
		}
	})
}

func TestMissingBackupIsLogged(t *testing.T) {
	for _, backup := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			w.replica.Log("t-0").Upload(0, 10)
			w.replica.Log("t-1")
			w.replica.PutManifests()
			if backup {
				w.replica.Backup()
			}

			w.start()
			w.wantLogged("active segments", !backup)
		})
	}
}

// The cleaner may have removed earlier values in favor of those in the open transaction.
func TestCompactedLogEndsInATransactionDuringAPass(t *testing.T) {
	for heartbeat, want := range map[time.Duration]*kerr.Error{0: kerr.NotLeaderForPartition, 24 * time.Hour: kerr.InvalidRecord} {
		inBubble(t, func(t *testing.T, w *world) {
			log := newWriter(w.replica.Log("t-0"))
			log.next = 3
			log.send(noProducer, false, 0, 1000)
			log.roll()
			log.send(1, false, 0, 1001)
			log.roll()
			log.log.Compacted, log.log.Contiguous = true, true
			log.log.Cleaner = &bucket.CleanerProgress{Offset: 4, InPass: true}
			w.replica.Claim(heartbeat)
			w.store()
			c := w.start()

			c.expect(3, 5, nil)
			c.committed = true
			c.expect(3, 4, want)
			if got := c.listOffset(latestOffset); got.ErrorCode == 0 {
				t.Errorf("a bounded job would end at %+v", got)
			}
			w.wantLogged("cannot read from the store", false)
			w.wantLogged("log cleaner", true)
		})
	}
}

// DeleteRecords raises the first offset of epoch 2, while an older manifest still has epoch 0.
func TestDeleteRecordsIsNoElection(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 5).Tail(5, 10)
		w.store()
		l.Epochs = [][2]uint64{{0, 0}, {2, 10}}
		l.Tail(10, 20)
		w.replica.Backup()
		c := w.start()
		c.expect(0, 20, nil)

		l.Start, l.Epochs = 12, [][2]uint64{{2, 12}}
		w.replica.Backup()
		time.Sleep(pollInterval)
		c.expect(12, 20, nil)
		c.wantOffset(earliestOffset, 12)
		w.wantLogged("unclean election", false)
	})
}

// Sarama's heartbeats wait behind its fetches, on the same connection.
func TestSessionOutlastsAStalledFetch(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10)
		w.store()
		c := w.start()
		join := &kmsg.JoinGroupRequest{Version: 3, Group: "g", SessionTimeoutMillis: 6000, ProtocolType: "consumer", Protocols: make([]kmsg.JoinGroupRequestProtocol, 1)}
		id := ask[*kmsg.JoinGroupResponse](c, join).MemberID
		ask[kmsg.Response](c, &kmsg.SyncGroupRequest{Group: "g", MemberID: id, Generation: 1})
		heartbeat := &kmsg.HeartbeatRequest{Group: "g", MemberID: id, Generation: 1}

		w.delayReads("", time.Hour)
		c.fetch(0)
		c.fetch(0)
		wantCode(t, "a delayed heartbeat", ask[*kmsg.HeartbeatResponse](c, heartbeat).ErrorCode, nil)

		time.Sleep(2 * storeTimeout)
		wantCode(t, "a missed heartbeat", ask[*kmsg.HeartbeatResponse](c, heartbeat).ErrorCode, kerr.UnknownMemberID)
	})
}

// kafka-go asks for both offsets after each failed fetch, and passes their errors to its
// application.
func TestOffsetsInAnOutageThatInterruptsABuild(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10)
		w.store()
		c := w.start()
		c.wantOffset(latestOffset, 10)

		l.Upload(10, 20)
		w.delayReads("/t-0", time.Hour)
		w.publish()
		w.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		time.Sleep(pollInterval)
		c.wantOffset(latestOffset, 10)
	})
}
