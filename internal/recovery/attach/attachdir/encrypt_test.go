//go:build system

package attachdir

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func newRing(t *testing.T) *ring {
	key, err := codec.NewKey()
	must(t, err)
	return &ring{keys: codec.StaticKeys{key}}
}

// newEncodedSource publishes a log from src, and returns its plan and the attached log.
func newEncodedSource(t *testing.T, src *broker) (*attachplan.Plan, Range, modelLog) {
	h := fixedLog()
	src.store, src.name, src.cluster, src.node = sim.New(sim.Options{}), "src", "old", 1
	src.format(t).writeLog("old-0", h, 3*perFile, 0)
	src.start().publish()
	src.writeTail("old-0", h, 3*perFile, 0)
	plan, r := src.plan("old", oldTopicID, "fresh", time.Time{})
	return plan, r, attachedAs(t, plan, h)
}

// Replicas that encrypt share one encrypted copy of each segment, which can be attached again.
func TestCopiesAreEncrypted(t *testing.T) {
	for name, src := range map[string]*broker{"plain": {}, "compressed": {compress: true}, "lost sidecar": {}} {
		t.Run(name, func(t *testing.T) {
			plan, r, want := newEncodedSource(t, src)
			if r.Unencrypted != r.Shared || r.Shared == 0 {
				t.Errorf("resolved %+v", r)
			}
			if name == "lost sidecar" {
				must(t, src.store.Delete(t.Context(), keys(src.store, ".side")[0]))
			}
			store, keyRing := sim.New(sim.Options{}), newRing(t)
			var b *broker
			for i, name := range []string{"a", "b"} {
				b = &broker{store: store, from: src.store, ring: keyRing, compress: true, name: name, cluster: "fresh", node: int32(i + 1)}
				b.format(t).start().prepare(plan)
				b.verify(plan, want)
			}
			objects := slices.Concat(keys(store, ".log"), keys(store, ".side"), keys(store, plan.ID))
			for _, key := range objects {
				if content, _ := store.Bytes(key); !codec.IsEncrypted(content) || len(objects) != 3+3+2 {
					t.Fatalf("%s is plain, or the store has too many objects: %q", key, objects)
				}
			}
			b.createTopic("new-0")
			b.publish()
			again, _ := b.plan("new", newTopicID, "third", time.Time{})
			third := (&broker{store: store, ring: keyRing, name: "c", cluster: "third", node: 1}).format(t).start()
			third.prepare(again)
			third.verify(again, attachedAs(t, again, want))
		})
	}
}

// The target reads referenced and copied segments with its own keys.
func TestKeysAreImported(t *testing.T) {
	src := &broker{ring: newRing(t)}
	plan, r, want := newEncodedSource(t, src)
	if r.Unencrypted != 0 {
		t.Errorf("resolved %+v", r)
	}
	for _, b := range []*broker{{store: src.store}, {store: sim.New(sim.Options{}), from: src.store}} {
		b.ring, b.fromRing, b.prefix, b.name, b.cluster, b.node = newRing(t), src.ring, "q", "a", "fresh", 1
		b.format(t).start().prepare(plan)
		b.verify(plan, want)
	}
	b := (&broker{store: sim.New(sim.Options{}), from: src.store, fromRing: src.ring, name: "a", cluster: "fresh", node: 1}).format(t).start()
	if why := b.refusal(plan); !strings.Contains(why, "import the encryption keys") || b.has("new-0") {
		t.Errorf("without keys of its own: %s", why)
	}
}

// The target gets the keys of the attached segments, and no other key of the source.
func TestOnlyNeededKeysAreImported(t *testing.T) {
	src := &broker{ring: &ring{keys: slices.Concat(newRing(t).keys, newRing(t).keys, newRing(t).keys)}, rotates: true}
	plan, _, want := newEncodedSource(t, src)
	b := &broker{store: sim.New(sim.Options{}), from: src.store, ring: newRing(t), fromRing: src.ring, name: "a", cluster: "fresh", node: 1}
	b.format(t).start().prepare(plan)
	b.verify(plan, want)
	for i, key := range src.ring.keys {
		if has := slices.Contains(b.ring.Loaded(), key); has != (i < 2) {
			t.Errorf("the target has key %d: %t", i, has)
		}
	}
}
