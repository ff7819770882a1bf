package clusterwatch

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/clocktest"
)

// A clock that is wrong for one round neither reorders nor deletes points, and a deleted topic stays
// in the state.
func TestWrongClock(t *testing.T) {
	for _, ahead := range []time.Duration{2 * time.Hour, 30 * 24 * time.Hour, -2 * time.Hour} {
		t.Run(ahead.String(), func(t *testing.T) {
			inWorld(t, func(w *world) {
				t := w.t
				var machine clocktest.Machine
				w.opt.Clock = machine.ComparedClock()
				w.history = time.Hour
				w.create("gone", "1000")
				id := w.next().TopicNamed("gone").ID
				_, err := w.admin.DeleteTopic(t.Context(), "gone")
				w.do(err)

				const rounds = recentPoints + 8
				for i := range rounds {
					machine.Set(0)
					if i == rounds-3 {
						machine.Set(ahead)
					}
					w.produce(w.producer, "orders")
					if w.next().Topic(id) == nil {
						t.Fatalf("round %d has dropped the deleted topic", i)
					}
				}

				var ends, want []int64
				for i, listed := range w.points() {
					p, err := clusterstate.ReadPoint(t.Context(), bucket.Plain(w.store), listed)
					w.do(err)
					ends, want = append(ends, logsOf(p, "orders")[1].End), append(want, int64(i))
					if !p.Ended.Equal(listed.Modified) {
						t.Errorf("%s was stored at %v", listed.Key, listed.Modified)
					}
				}
				if len(ends) != rounds+1 || !slices.Equal(ends, want) {
					t.Errorf("the points end at %v", ends)
				}
			})
		})
	}
}

// Version 0.7.0 has left a point and a state that are dated two hours ahead.
func TestMisdatedByEarlierVersion(t *testing.T) {
	inWorld(t, func(w *world) {
		t, ctx := w.t, w.t.Context()
		w.next()
		misdated := w.newestPoint()
		time.Sleep(time.Second)
		stored := time.Now()
		misdated.Ended, misdated.State.Captured = stored.Add(2*time.Hour), stored.Add(2*time.Hour)
		w.do(clusterstate.WritePoint(ctx, bucket.Plain(w.store), "", "old", misdated))
		w.do(clusterstate.Write(ctx, bucket.Plain(w.store), "", "old", misdated.State))

		if p := w.newestPoint(); !p.Ended.Equal(stored) || !p.State.Captured.Equal(stored) {
			t.Errorf("the point of %v has the times %v and %v", stored, p.Ended, p.State.Captured)
		}

		w.commit("billing", "orders", 5000)
		w.next()
		state, err := clusterstate.Load(ctx, bucket.Plain(w.store), "", []string{"old", "v"}, "c")
		w.do(err)
		for name, s := range map[string]*clusterstate.State{"point": w.newestPoint().State, "state": state} {
			if got := s.Groups[0].Offsets[0].Offset; got != 5000 {
				t.Errorf("the newest %s has the offset %d", name, got)
			}
		}
	})
}

// The store has dated the points of the last hours a month ago, and its clock is correct again.
func TestPointsOfAStoreThatWasBehind(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	var points []clusterstate.StoredPoint
	for i := range 200 {
		dated := now.Add(time.Duration(i-200) * time.Minute)
		points = append(points, clusterstate.StoredPoint{Ended: dated.AddDate(0, -1, 0), Dated: dated})
	}

	state := &clusterstate.State{}
	if keys := expired(points, state, now, time.Minute, 24*time.Hour, minMaxAge); len(keys) > 0 {
		t.Errorf("%d points expire within the history", len(keys))
	}
	if keys := expired(points, state, now.Add(48*time.Hour), time.Minute, 24*time.Hour, minMaxAge); len(keys) == 0 {
		t.Error("no point expires after the history")
	}
}
