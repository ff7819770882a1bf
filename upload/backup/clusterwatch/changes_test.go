package clusterwatch

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore"
)

const week = "604800000"

// fill writes ten records to a partition.
func (w *world) fill(topic string, partition int32) {
	w.t.Helper()
	var records []*kgo.Record
	for range 10 {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition})
	}
	w.do(w.producer.ProduceSync(w.t.Context(), records...).FirstErr())
}

func (w *world) purge(topic string, partition int32, offset int64) {
	w.t.Helper()
	w.do(w.kafka.DeleteRecords(topic, partition, offset))
}

func (w *world) set(topic, name, value string) {
	w.t.Helper()
	_, err := w.admin.AlterTopicConfigs(w.t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
	w.do(err)
}

// wantAccidents checks the descriptions of a watcher's accidents.
func (w *world) wantAccidents(m *Watcher, want ...string) {
	w.t.Helper()
	var got []string
	for _, c := range m.Status().Accidents {
		got = append(got, c.String())
	}
	if !slices.Equal(got, want) || m.Status().Err != nil {
		w.t.Fatalf("got %q and the error %v, want %q", got, m.Status().Err, want)
	}
}

// The brokers apply the typo at different times, and another mount becomes the writer in between.
func TestWrongRetentionIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.history = 24 * time.Hour
		w.create("t", week)
		w.fill("t", 0)
		w.fill("t", 1)
		f, g := w.mount("f"), w.mount("g")
		w.rounds(w.Watcher, f, g)
		w.set("t", "segment.ms", "7200000")
		w.rounds(w.Watcher, f, g)
		before := w.newestPoint()
		w.set("t", "retention.ms", "6048")
		w.rounds(w.Watcher, f, g)
		w.wantAccidents(w.Watcher)
		w.purge("t", 0, 10)
		w.rounds(w.Watcher, f, g)
		w.wantAccidents(g, "t lost 10 of its 20 offsets after retention.ms changed from 604800000 to 6048")
		w.set("t", "retention.ms", week)
		w.purge("t", 1, 10)
		for range 4 {
			w.rounds(f, g)
		}
		w.wantAccidents(g, "t lost 20 of its 20 offsets after retention.ms changed from 604800000 to 6048")
		changes := w.newestPoint().Changes
		c := changes[len(changes)-1]
		if !c.Before.Equal(before.Ended) || !c.Until.Equal(before.State.Captured.Add(w.history)) || len(c.Settings) != 2 {
			w.t.Errorf("changes %+v, and the last point before is from %s", changes, before.Ended)
		}
		w.do(w.kafka.DeleteTopic("t"))
		w.rounds(f, g)
		w.wantAccidents(g)
		if len(w.newestPoint().Changes) != len(changes) {
			w.t.Error("the changes of a deleted topic are gone")
		}
	})
}

// Retention spares an active segment until its producer pauses, which may be much later.
func TestLateLossAfterWrongRetention(t *testing.T) {
	inWorld(t, func(w *world) {
		w.history = 24 * time.Hour
		w.create("t", week)
		w.fill("t", 0)
		w.rounds(w.Watcher)
		w.set("t", "retention.ms", "6048")
		w.rounds(w.Watcher)
		for _, end := range []int64{20, 30} { // the second loss has no record from before the change
			time.Sleep(mergeWindow)
			w.fill("t", 0)
			w.rounds(w.Watcher)
			w.purge("t", 0, end)
			w.rounds(w.Watcher)
			w.wantAccidents(w.Watcher, "t lost 20 of its 20 offsets after retention.ms changed from 604800000 to 6048")
		}
	})
}

// The wrong retention removes records once more in the interval in which it is corrected.
func TestCorrectionIsNoNewLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("t", week)
		w.fill("t", 0)
		w.rounds(w.Watcher)
		w.set("t", "retention.ms", "6048")
		w.purge("t", 0, 10)
		w.rounds(w.Watcher)
		time.Sleep(mergeWindow)
		w.fill("t", 0)
		w.rounds(w.Watcher)
		w.purge("t", 0, 20)
		w.set("t", "retention.ms", week)
		w.rounds(w.Watcher)
		w.wantAccidents(w.Watcher, "t lost 10 of its 10 offsets after retention.ms changed from 604800000 to 6048")
	})
}

// A partition gets ten records, has them for some time, and loses some.
func TestWhichLossesAreSudden(t *testing.T) {
	for name, c := range map[string]struct {
		topic   string
		configs string
		after   time.Duration
		lost    int64
		sudden  bool
	}{
		"unlimited retention":        {"t", "retention.ms=-1", 0, 6, true},
		"half of the records":        {"t", "retention.ms=-1", 0, 5, false},
		"young records":              {"t", "retention.ms=3600000", 40 * time.Minute, 10, true},
		"the only segment expires":   {"t", "retention.ms=3600000", time.Hour, 10, false},
		"a very short retention":     {"t", "retention.ms=1000", 0, 10, false},
		"retention by size":          {"t", "retention.ms=-1 retention.bytes=1000", 0, 9, false},
		"too few for the size limit": {"t", "retention.ms=-1 retention.bytes=1000000000", 0, 9, true},
		"nothing despite its limit":  {"t", "retention.ms=-1 retention.bytes=1000", 0, 10, true},
		"far more than a segment":    {"t", "retention.ms=-1 retention.bytes=1000000 segment.bytes=100000", 20 * time.Minute, 9, true},
		"a burst beyond the limit":   {"t", "retention.ms=-1 retention.bytes=1000000 segment.bytes=100000", 0, 9, false},
		"a foreign-key join":         {"app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", "retention.ms=-1", 0, 10, false},
		"a named foreign-key join":   {"app-x-subscription-registration-topic", "retention.ms=-1", 0, 10, false},
		"Kafka Streams":              {"app-x-repartition", "retention.ms=-1", 0, 10, false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.create(c.topic, week)
				for setting := range strings.FieldsSeq(c.configs) {
					name, value, _ := strings.Cut(setting, "=")
					w.set(c.topic, name, value)
				}
				w.rounds(w.Watcher)
				w.fill(c.topic, 1)
				w.rounds(w.Watcher)
				time.Sleep(c.after)
				w.rounds(w.Watcher)
				w.purge(c.topic, 1, c.lost)
				w.rounds(w.Watcher)
				if s := w.Status(); len(s.Accidents) > 0 != c.sudden || s.Err != nil {
					t.Errorf("status %+v", s)
				}
			})
		})
	}
}

func TestCompactionIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("t", week)
		w.create("empty", week)
		w.fill("t", 0)
		w.rounds(w.Watcher)
		w.set("t", "cleanup.policy", "compact")
		w.set("empty", "cleanup.policy", "compact")
		w.rounds(w.Watcher)
		w.wantAccidents(w.Watcher, "t loses all but the last record of each key after cleanup.policy changed from delete to compact")

		// A longer history does not bring back what it has not kept, and the notice ends after an hour.
		w.history = 24 * time.Hour
		w.rounds(w.Watcher)
		if c := w.Status().Accidents[0]; c.Until.After(c.Seen) {
			w.t.Errorf("change %+v", c)
		}
		time.Sleep(time.Hour)
		w.rounds(w.Watcher)
		w.wantAccidents(w.Watcher)
	})
}

func TestRegularPurges(t *testing.T) {
	inWorld(t, func(w *world) {
		w.history = 24 * time.Hour
		w.create("queue", "-1")
		w.create("t", "-1")
		w.fill("t", 0)
		w.fill("t", 1)
		for i := range int64(6) {
			w.fill("queue", 1)
			w.rounds(w.Watcher)
			w.commit("worker", "queue", 10*i+10)
			w.purge("queue", 1, 10*i+10)
			if i < 2 { // one partition after the other is no recurrence
				w.purge("t", int32(i), 10)
			}
			w.rounds(w.Watcher)
			time.Sleep(mergeWindow)
		}
		w.wantAccidents(w.Watcher, "t lost 10 of its 10 offsets", "t lost 10 of its 20 offsets")
		if changes := w.newestPoint().Changes; len(changes) != 5 || !changes[4].Recurs() {
			w.t.Errorf("changes %+v", changes)
		}
		w.fill("queue", 1)
		w.rounds(w.Watcher)
		w.set("queue", "retention.ms", "1")
		w.commit("worker", "queue", 70)
		w.purge("queue", 1, 70)
		w.rounds(w.Watcher)
		if s := w.Status(); len(s.Accidents) != 3 {
			w.t.Errorf("after a change of settings: %+v", s)
		}
	})
}

// Two purges may be the same mistake twice. A third one ends the notices about records that were read.
func TestSecondPurgeIsReported(t *testing.T) {
	for _, pause := range []time.Duration{0, mergeWindow} {
		inWorld(t, func(w *world) {
			w.create("t", "-1")
			for i, reported := range []bool{true, true, false, false} {
				w.fill("t", 1)
				w.rounds(w.Watcher)
				w.commit("worker", "t", 10*int64(i+1))
				w.purge("t", 1, 10*int64(i+1))
				w.rounds(w.Watcher)
				if s := w.Status(); len(s.Accidents) > 0 != reported {
					t.Errorf("purge %d with a pause of %s: %+v", i+1, pause, s.Accidents)
				}
				time.Sleep(pause)
			}
		})
	}
}

// The fourth purge comes before one group has read all records. The later ones must not hide it.
func TestPurgeOfUnreadRecordsIsReported(t *testing.T) {
	for _, pause := range []time.Duration{0, mergeWindow} {
		inWorld(t, func(w *world) {
			w.history = 24 * time.Hour
			w.create("t", "-1")
			var want []string
			var before time.Time
			for i, lag := range []int64{0, 0, 0, 1, 0, 0} {
				end := 10 * int64(i+1)
				w.fill("t", 1)
				w.rounds(w.Watcher)
				if lag > 0 {
					want, before = []string{"t lost 10 of its 10 offsets"}, w.newestPoint().Ended
				}

				w.commit("worker", "t", end)
				w.commit("audit", "t", end-lag)
				w.purge("t", 1, end)
				w.rounds(w.Watcher)
				if i >= 2 {
					w.wantAccidents(w.Watcher, want...)
				}
				time.Sleep(pause)
			}

			if c := w.Status().Accidents[0]; !c.Before.Equal(before) {
				t.Errorf("the undo of %+v does not use the point of %s", c, before)
			}
		})
	}
}

func TestPurgesWithoutAGroupAreReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("t", "-1")
		for i := range int64(4) {
			w.fill("t", 0)
			w.rounds(w.Watcher)
			w.purge("t", 0, 10*i+10)
			w.rounds(w.Watcher)
		}
		w.wantAccidents(w.Watcher, "t lost 40 of its 40 offsets")
	})
}

// A listing of very many points may never finish in time.
func TestSlowListingStopsNoPoint(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("t", week)
		w.fill("t", 0)
		w.rounds(w.Watcher)
		w.store.SetHook(func(ctx context.Context, op, _ string) error {
			if op == "list" {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		w.purge("t", 0, 10)
		w.rounds(w.Watcher)
		w.restart()
		w.rounds(w.Watcher)
		w.store.SetHook(nil)
		if n := len(w.points()); n != 3 {
			w.t.Errorf("%d points after three rounds", n)
		}
	})
}

func TestLeaderElectionIsNoLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("t", "-1")
		w.fill("t", 0)
		w.purge("t", 0, 9)
		for range 2 {
			fault := w.kafka.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "t", Err: kerr.LeaderNotAvailable, Count: -1})
			w.rounds(w.Watcher)
			fault.Remove()
			w.restart()
			w.rounds(w.Watcher)
			w.wantAccidents(w.Watcher)
		}
	})
}

// A new writer must not begin a new list of changes because one request has failed.
func TestChangesSurviveAFailedRead(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("t", "-1")
		w.fill("t", 0)
		w.rounds(w.Watcher)
		w.purge("t", 0, 10)
		w.rounds(w.Watcher)
		w.restart()
		w.store.SetHook(func(_ context.Context, op, key string) error {
			return map[bool]error{true: objstore.ErrTransient}[op == "get" && strings.Contains(key, "Z-")]
		})
		w.rounds(w.Watcher)
		if s := w.Status(); s.Cause != CauseStore || len(s.Accidents) != 1 {
			w.t.Errorf("status %+v", s)
		}
		w.store.SetHook(nil)
		w.rounds(w.Watcher)
		w.wantAccidents(w.Watcher, "t lost 10 of its 10 offsets")
	})
}

func TestChangesAreLimited(t *testing.T) {
	now := time.Now()
	p := &clusterstate.Point{State: &clusterstate.State{}, Ended: now}
	for i := range 2 * maxChanges {
		id := fmt.Sprint(i)
		p.State.Topics = append(p.State.Topics, clusterstate.Topic{ID: id})
		p.Changes = append(p.Changes, clusterstate.Change{TopicID: id, Seen: now, Compacts: i < 100})
	}
	p.Changes = limitChanges(p.Changes)
	accidents, more := accidentsOf(p)
	if len(p.Changes) != maxChanges || len(accidents) != maxAccidents || more != 100-maxAccidents || p.Changes[100].TopicID != "1100" {
		t.Errorf("%d changes, %d and %d accidents", len(p.Changes), len(accidents), more)
	}
}

func TestPointsWithinTheHistoryStay(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	const history = 10 * 24 * time.Hour
	var points []clusterstate.StoredPoint
	for age := history + 10*time.Hour + time.Minute; age > 0; age -= time.Hour {
		points = append(points, clusterstate.StoredPoint{Ended: now.Add(-age)})
	}
	if keys := expired(points, &clusterstate.State{}, now, interval, history, minMaxAge); len(keys) != 10 {
		t.Errorf("%d points expire", len(keys))
	}
}

func TestLongestHistoryApplies(t *testing.T) {
	inWorld(t, func(w *world) {
		other := w.mount("f")
		w.rounds(w.Watcher, other)
		other.opt.Backup.History = func() time.Duration { return time.Hour }
		for range 50 {
			w.rounds(other, w.Watcher)
		}
		if s := w.Status(); s.Writer != "f" || len(w.points()) != 51 {
			w.t.Errorf("%d points, status %+v", len(w.points()), s)
		}
	})
}
