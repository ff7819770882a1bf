//go:build system

package attachdir

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// A segment whose sidecar object is unusable is attached with rebuilt indexes, and the damage is not
// copied.
func TestDamagedSidecarIsNotCopied(t *testing.T) {
	for name, damage := range map[string]func(*sim.Store, string){
		"flipped":  func(s *sim.Store, key string) { s.Corrupt(key, func(b []byte) []byte { b[len(b)-1] ^= 1; return b }) },
		"archived": func(s *sim.Store, key string) { s.Archive(key, true) },
	} {
		t.Run(name, func(t *testing.T) {
			src := &broker{}
			plan, _, want := newEncodedSource(t, src)
			sidecars := keys(src.store, ".side")
			damage(src.store, sidecars[0])
			b := &broker{store: sim.New(sim.Options{}), from: src.store, name: "a", cluster: "fresh", node: 1}
			b.format(t).start().prepare(plan)
			b.verify(plan, want)
			if copied := keys(b.store, ".side"); len(copied) != len(sidecars)-1 {
				t.Errorf("of %d sidecar objects, these were copied: %q", len(sidecars), copied)
			}
		})
	}
}

func TestSegmentsOfAPartitionAreCopiedInParallel(t *testing.T) {
	checkCopiesInFlight(t, 64, 16)
	checkCopiesInFlight(t, 3, 3)
}

func checkCopiesInFlight(t *testing.T, concurrency int, want int32) {
	synctest.Test(t, func(t *testing.T) {
		const segments = 20
		h := randomLog(rand.New(rand.NewPCG(1, 2)), segments*perFile+4, false)
		src := newSource(t, false, h, segments*perFile, 0)
		plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
		b := (&broker{store: sim.New(sim.Options{}), from: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()
		b.mount.opt.Concurrency = func() int { return concurrency }
		var puts atomic.Int32
		release := make(chan struct{})
		b.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") {
				puts.Add(1)
				<-release
			}
			return nil
		})
		time.AfterFunc(time.Second, func() {
			if n := puts.Load(); n != want {
				t.Errorf("%d PUTs are in flight, want %d", n, want)
			}
			close(release)
		})
		b.prepare(plan)
		b.verify(plan, attachedAs(t, plan, h))
	})
}

func TestDamagedEncodedObjectIsNotCopied(t *testing.T) {
	src := &broker{ring: newRing(t)}
	plan, _, _ := newEncodedSource(t, src)
	for _, key := range keys(src.store, ".log") {
		src.store.Corrupt(key, func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
	}
	b := &broker{store: sim.New(sim.Options{}), from: src.store, ring: src.ring, fromRing: src.ring, name: "a", cluster: "fresh", node: 1}
	refusal := b.format(t).start().refusal(plan)
	if copied := keys(b.store, ".log"); refusal == "" || len(copied) > 0 {
		t.Errorf("%q were copied: %s", copied, refusal)
	}
}
