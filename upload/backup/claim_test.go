package backup_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/upload/backup"
)

// The age follows Kafka's list, whatever keeps the rounds from storing a partition's records.
func TestAgeGrowsForEveryCause(t *testing.T) {
	errCause := errors.New("a cause that the backup does not know")
	for cause, c := range map[string]struct {
		strike func(w *world, n *node)
		oldest string
	}{
		"the rounds do not find a partition": {func(_ *world, n *node) { n.Unreachable = map[string]uint64{"other-0": 5} }, "other-0"},
		"a stored partition is no longer found": {func(_ *world, n *node) {
			n.Unreachable = map[string]uint64{name: n.part().Watermark}
			delete(n.Partitions, name)
		}, name},
		"every round fails at once": {func(w *world, n *node) {
			n.IdentityErr = errCause
			w.commit(10)
		}, name},
		"every round fails at once, and the partition is new": {func(_ *world, n *node) {
			n.IdentityErr = errCause
			n.Create("new-0", "t2", 0).Watermark = 2
		}, "new-0"},
		"every round fails at once, and the topic is recreated": {func(_ *world, n *node) {
			n.IdentityErr = errCause
			n.Create(name, "t2", 0).Watermark = 2
		}, name},
		"the store accepts packs, but not the index": {func(w *world, n *node) {
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "put" && key == n.Location().IndexKey() {
					return errCause
				}
				return nil
			})
			w.commit(10)
		}, name},
		"the list cannot be read": {func(_ *world, n *node) { n.ListErr = errCause }, ""},
	} {
		t.Run(cause, func(t *testing.T) {
			w := newWorld(t, 1)
			n := w.nodes[0]
			w.run(3)
			if s := n.Status(); s.Age != 0 || s.Err != nil {
				t.Fatalf("before: %+v", s)
			}

			c.strike(w, n)
			for range 10 {
				w.now = w.now.Add(interval)
				_ = n.Round(t.Context()) // the status must show the result
			}
			if s := n.Status(); s.Age < 9*interval || s.Oldest != c.oldest || s.Err == nil {
				t.Errorf("after ten intervals: %+v", s)
			}

			w.store.SetHook(nil)
			n.Unreachable, n.IdentityErr, n.ListErr = nil, nil, nil
			for _, p := range n.Partitions {
				p.Watermark = p.End
			}
			w.rounds(1)
			if s := n.Status(); s.Age != 0 || s.Err != nil || !s.FailingSince.IsZero() {
				t.Errorf("after the repair: %+v", s)
			}
		})
	}
}

// A backup whose loops have ended or hang claims nothing.
func TestClaimExpires(t *testing.T) {
	w := newWorld(t, 1)
	w.run(1)
	w.now = w.now.Add(time.Hour)
	if s := w.nodes[0].Status(); s.Age != time.Hour || s.Oldest != "" {
		t.Errorf("got %+v", s)
	}
}

// Kafka's list names a deleted partition until its next checkpoint, which is no reason for an age.
func TestDeletedPartitionIsNotBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		n := w.nodes[0]
		w.restart(n, func(o *backup.Options) { o.Now, o.Interval = nil, 4*time.Second })
		w.commit(10)
		go n.Run(t.Context())
		time.Sleep(time.Minute)

		n.Change(func() {
			n.Unreachable = map[string]uint64{name: n.part().Watermark}
			delete(n.Partitions, name)
		})
		for second := range 120 {
			if second == 45 {
				n.Change(func() { n.Unreachable = nil })
			}
			time.Sleep(time.Second)
			if s := n.Status(); s.Age != 0 || s.Err != nil {
				t.Fatalf("after %d s: %+v", second, s)
			}
		}
	})
}

func TestFailingSince(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(1)

	first := w.now.Add(interval)
	for i := range 3 {
		n.IdentityErr = fmt.Errorf("error %d", i)
		w.now = w.now.Add(interval)
		if n.Round(t.Context()) == nil {
			t.Fatal("the round has succeeded")
		}
	}
	if s := n.Status(); !s.FailingSince.Equal(first) || s.Age != 0 {
		t.Errorf("got %+v", s)
	}
}
