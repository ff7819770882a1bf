//go:build system

package attachdir

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// twoTopics returns a target broker, and a plan for the directories new-0 and other-0.
func twoTopics(t *testing.T, prefix string) (*broker, *attachplan.Plan) {
	t.Helper()
	src := newSource(t, false, fixedLog(), 3*perFile, 0)
	plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
	plan.Topics = append(plan.Topics, plan.Topics[0])
	plan.Topics[1].Name = "other"
	return (&broker{store: src.store, name: "a", cluster: "fresh", node: 1, prefix: prefix}).format(t).start(), plan
}

// run runs the mount's loop until stop is called.
func (b *broker) run() (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.mount.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (b *broker) wantConfirmed(plan *attachplan.Plan, want ...string) {
	b.t.Helper()
	if names, ok := b.confirmed(plan); ok != (len(want) > 0) || !slices.Equal(names, want) {
		b.t.Errorf("confirmed: %v (%v), want %v", names, ok, want)
	}
}

func (b *broker) update() {
	b.t.Helper()
	_, err := b.mount.confirmations.update(b.t.Context())
	must(b.t, err)
}

func TestRepeatAndRefuse(t *testing.T) {
	b, plan := twoTopics(t, "")
	b.prepare(plan)
	b.createTopic("new-0")
	refs := len(keys(b.store, ".ref"))
	want := []Outcome{{Name: "new-0", Existed: true, Opened: true}, {Name: "other-0", Existed: true}}
	if got := b.prepare(plan).Partitions; !slices.Equal(got, want) || len(keys(b.store, ".ref")) != refs {
		t.Errorf("repeated: %+v", got)
	}
	b.wantConfirmed(plan, "new-0", "other-0")

	another, edited, foreign := *plan, *plan, *plan
	another.ID, edited.Shift, foreign.Target.Cluster = attachplan.NewID(), 1, "elsewhere"
	for want, why := range map[string]string{
		"delete that topic":       b.refusal(&another, "new-0"),
		"for plan " + plan.ID:     b.refusal(&another, "other-0"),
		"before the plan was edi": b.refusal(&edited, "other-0"),
	} {
		if !strings.Contains(why, want) {
			t.Errorf("want %q: %s", want, why)
		}
	}
	if _, err := b.tryPrepare(&foreign); err == nil || !strings.Contains(err.Error(), "cluster elsewhere") {
		t.Errorf("another cluster: %v", err)
	}
	if _, err := b.tryPrepare(plan, "new-1"); err == nil || !strings.Contains(err.Error(), "no replica of new-1") {
		t.Errorf("an unknown partition: %v", err)
	}
	if result, err := b.mount.Discard(t.Context(), another.ID); err != nil || len(result.Partitions) > 0 || !b.has("other-0") {
		t.Errorf("discarding another plan: %+v, %v", result, err)
	}
	b.wantConfirmed(&another)

	if result, err := b.mount.Discard(t.Context(), plan.ID); err != nil || !slices.Equal(result.Partitions, want) || !b.has("new-0") || b.has("other-0") {
		t.Errorf("discarded: %+v, %v", result, err)
	}
	b.wantConfirmed(plan, "new-0")
}

// Each partition is in exactly one log directory of a broker.
func TestSeveralLogDirs(t *testing.T) {
	a, plan := twoTopics(t, "")
	b := (&broker{store: a.store, name: "b", cluster: "fresh", node: 1}).format(t).start()
	a.prepare(plan, "new-0")
	if why := b.refusal(plan, "new-0"); !strings.Contains(why, a.dir) {
		t.Errorf("refused: %s", why)
	}
	b.prepare(plan)
	a.prepare(plan)
	a.wantConfirmed(plan, "new-0")
	b.wantConfirmed(plan, "other-0")
}

func TestConfirmationIsDeleted(t *testing.T) {
	t.Run("a broker's restart does not wait for the store", func(t *testing.T) {
		b, plan := twoTopics(t, "")
		defer b.run()()
		b.prepare(plan)
		b.createTopic("new-0")
		reachable := make(chan struct{})
		b.store.SetHook(func(context.Context, string, string) error {
			<-reachable
			return nil
		})
		b.restart()
		close(reachable)
		wait.Eventually(t, "the withdrawal", func() bool {
			names, _ := b.confirmed(plan)
			return slices.Equal(names, []string{"new-0"})
		})
	})
	t.Run("after a remount", func(t *testing.T) {
		b, plan := twoTopics(t, "")
		b.prepare(plan)
		b.start().update()
		b.wantConfirmed(plan)
		b.collect()
		if refs := keys(b.store, ".ref"); len(refs) != 3 {
			t.Errorf("references: %v", refs)
		}
	})
	t.Run("after a discard during an outage", func(t *testing.T) {
		b, plan := twoTopics(t, "")
		b.prepare(plan)
		b.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		if _, err := b.mount.Discard(t.Context(), plan.ID); err == nil || b.has("new-0") {
			t.Errorf("discarded: %v", err)
		}
		b.store.SetHook(nil)
		b.update()
		b.wantConfirmed(plan)
	})
	t.Run("after a week", func(t *testing.T) {
		b, plan := twoTopics(t, "")
		b.prepare(plan)
		b.update()
		b.wantConfirmed(plan, "new-0", "other-0")
		note, old := filepath.Join(b.dir, backing.StateDir, backing.AttachesDir, plan.ID), time.Now().Add(-confirmationTTL-time.Hour)
		must(t, os.Chtimes(note, old, old))
		b.update()
		b.wantConfirmed(plan)
		b.store.SetHook(func(_ context.Context, op, key string) error { return fmt.Errorf("unexpected %s %s", op, key) })
		b.update()
	})
}

// The volume is a member of the source's group for as long as it has references there, and leaves
// nothing behind when it ends. It never deletes what the source needs.
func TestMembership(t *testing.T) {
	const member = "p/_shared/old/members/q/a"
	for name, end := range map[string]func(b *broker){
		"deleted topic": func(b *broker) {
			b.deleteReplica("new-0")
			b.collect()
			_, err := b.v.Member.Announce(b.t.Context())
			must(b.t, err)
		},
		"decommissioned": func(b *broker) {
			p := b.partition("new-0")
			must(b.t, p.EndTiering())
			for _, s := range p.Segments() {
				must(b.t, b.v.Transfers.Rehydrate(b.t.Context(), s.File))
				must(b.t, b.v.Transfers.DiscardUpload(s.File))
			}
			if done, err := b.v.Decommission(b.t.Context()); !done || err != nil || len(keys(b.store, "q/")) > 0 {
				b.t.Errorf("%v, %v; left: %v", done, err, keys(b.store, "q/"))
			}
		},
		"removed": func(b *broker) {
			b.publish()
			b.unmount()
			for _, key := range keys(b.store, "q/") {
				b.store.Touch(key, time.Now().Add(-30*24*time.Hour))
			}
			plan, err := gc.Prepare(b.t.Context(), gc.Options{Store: bucket.Plain(b.store), Prefix: "q", SharePrefix: "q", Wait: 1}, gc.Target{Volume: "a"})
			must(b.t, err)
			if _, err := plan.Run(b.t.Context()); err != nil || len(keys(b.store, "q/a/")) > 0 {
				b.t.Errorf("%v; left: %v", err, keys(b.store, "q/a/"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, plan := twoTopics(t, "q")
			before := keys(b.store, "p/_shared/old/")
			b.prepare(plan, "new-0")
			b.createTopic("new-0")
			if body, _ := b.store.Bytes(member); !bytes.Contains(body, []byte(`"partitions":[]`)) {
				t.Errorf("the member object is %q", body)
			}
			must(t, b.store.Delete(t.Context(), member))
			_, err := b.start().v.Member.Announce(t.Context())
			if _, ok := b.store.Bytes(member); !ok || err != nil {
				t.Errorf("the volume is no member after a remount: %v", err)
			}
			end(b)
			if after := keys(b.store, "p/_shared/old/"); !slices.Equal(after, before) {
				t.Errorf("the source's group has %v, and had %v", after, before)
			}
		})
	}
}

func segmentKeys(s *sim.Store) []string {
	return slices.Concat(keys(s, ".log"), keys(s, ".side"), keys(s, ".ref"), keys(s, ".doomed"))
}

// crashAt prepares and discards a plan, and ends every goroutine that reaches a step from the given
// one on. It reports whether that step was reached.
func (b *broker) crashAt(step int64, plan *attachplan.Plan) bool {
	ctx, cancel := context.WithCancel(b.t.Context())
	defer cancel()
	var armed atomic.Bool
	var steps atomic.Int64
	b.step = func(string) {
		if armed.Load() && steps.Add(1) > step {
			cancel()
			runtime.Goexit()
		}
	}
	b.start()
	armed.Store(true)
	var running sync.WaitGroup
	running.Go(func() {
		if result, _ := b.mount.Prepare(ctx, plan, nil, func(int64, int64) {}); result.Confirmed {
			_, _ = b.mount.Discard(ctx, plan.ID)
		}
	})
	running.Wait()
	b.unmount()
	b.step = nil
	return steps.Load() > step
}

// stateFiles returns the names in directories of .tierfs.
func (b *broker) stateFiles(dirs ...string) (names []string) {
	for _, dir := range dirs {
		found, _ := filepath.Glob(filepath.Join(b.dir, backing.StateDir, dir, "[^.]*"))
		names = append(names, found...)
	}
	return names
}
