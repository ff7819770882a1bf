//go:build system

package attachdir

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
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

// A store key opens all topics of its store, so the target must read its topic without the source's keys.
func TestTargetGetsNoKeyOfTheSource(t *testing.T) {
	for name, c := range map[string]struct{ sameBucket, compress bool }{
		"another prefix": {sameBucket: true},
		"another bucket": {compress: true},
	} {
		t.Run(name, func(t *testing.T) {
			src := &broker{ring: newRing(t), compress: c.compress}
			plan, _, want := newEncodedSource(t, src)
			store, from, keyRing := sim.New(sim.Options{}), src.store, newRing(t)
			if c.sameBucket {
				store, from = src.store, nil
			}
			before := keys(store, ".log")

			for i, name := range []string{"a", "b"} {
				b := &broker{store: store, from: from, ring: keyRing, fromRing: src.ring, prefix: "q", name: name, cluster: "fresh", node: int32(i + 1)}
				b.format(t).start().prepare(plan)
				b.verify(plan, want)
			}
			copies := slices.DeleteFunc(keys(store, ".log"), func(key string) bool { return slices.Contains(before, key) })
			if len(copies) != 3 || len(keyRing.Loaded()) != 1 {
				t.Fatalf("the replicas have the copies %q, or a key of the source", copies)
			}
			if content, _ := store.Bytes(copies[0]); !codec.IsEncrypted(content) {
				t.Error("the copy is plain")
			}
		})
	}
}

// A target that does not encrypt would store the source's records in the clear.
func TestPlainTargetGetsNoDecryptedCopy(t *testing.T) {
	src := &broker{ring: newRing(t)}
	plan, _, _ := newEncodedSource(t, src)
	before := keys(src.store, ".log")

	b := &broker{store: src.store, fromRing: src.ring, prefix: "q", name: "a", cluster: "fresh", node: 1}
	why := b.format(t).start().refusal(plan)
	if !strings.Contains(why, "in the clear") || b.has("new-0") || !slices.Equal(keys(src.store, ".log"), before) {
		t.Errorf("the refusal is %q, and the store has %q", why, keys(src.store, ".log"))
	}
}

// A target references the segments whose key it has, as after an import by an earlier version.
func TestOnlySegmentsOfOtherKeysAreCopied(t *testing.T) {
	src := &broker{ring: &ring{keys: slices.Concat(newRing(t).keys, newRing(t).keys)}, rotates: true}
	plan, _, want := newEncodedSource(t, src)
	before := len(keys(src.store, ".log"))
	keyRing := &ring{keys: append(newRing(t).keys, src.ring.keys[0])}
	b := &broker{store: src.store, ring: keyRing, fromRing: src.ring, prefix: "q", name: "a", cluster: "fresh", node: 1}
	b.format(t).start().prepare(plan)
	b.verify(plan, want)
	if copies := len(keys(src.store, ".log")) - before; copies == 0 || copies == 3 {
		t.Errorf("%d of 3 segments are copied", copies)
	}
}

// The digest of a copy must not vouch for a damaged source.
func TestDamagedSegmentIsNotEncryptedAgain(t *testing.T) {
	src := &broker{ring: newRing(t)}
	plan, _, _ := newEncodedSource(t, src)
	key := keys(src.store, ".log")[1]
	content, _ := src.store.Bytes(key)
	content = slices.Clone(content)
	content[len(content)-1] ^= 1
	_, err := src.store.Put(t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{})
	must(t, err)

	b := &broker{store: src.store, ring: newRing(t), fromRing: src.ring, prefix: "q", name: "a", cluster: "fresh", node: 1}
	if why := b.format(t).start().refusal(plan); !strings.Contains(why, "the source has changed") || b.has("new-0") {
		t.Errorf("the refusal is %q", why)
	}
}
