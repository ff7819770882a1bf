//go:build system

package upload

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/metrics/status"
)

// peers returns volumes of one sharing group, with the same segments, on one store.
func peers(w *world, count int, fill func(*world)) []*world {
	w.tier.Share = membership.Sharing{Group: "c", Prefix: "p"}
	all := []*world{w}
	for range count - 1 {
		other := &world{t: w.t, path: w.t.TempDir(), store: w.store, puts: w.puts, tier: w.tier, opt: w.opt}
		other.write("meta.properties", []byte("node.id=1\n"))
		all = append(all, other)
	}
	for _, p := range all {
		fill(p)
	}
	return all
}

// shared lists the keys of shared objects that end in suffix.
func (w *world) shared(suffix string) (keys []string) {
	for _, key := range w.store.Keys() {
		if strings.Contains(key, "/_shared/") && strings.HasSuffix(key, suffix) {
			keys = append(keys, key)
		}
	}
	return keys
}

// Replicas that seal their segments at the same time put each of them once between them, and split
// the work. What one of them deletes stays for the others.
func TestReplicasUploadOnce(t *testing.T) {
	bubble(t, func(w *world) {
		all := peers(w, 3, func(w *world) {
			w.fill("a-0", 4)
			w.fill("b-0", 1)
			w.checkpoint(map[string]uint64{"a-0": 1000, "b-0": 1000})
		})
		for _, p := range all {
			p.open()
			defer p.close()
		}
		w.after(2 * time.Minute)
		for _, p := range all {
			p.want("a-0", "uuuul")
			p.want("b-0", "ul")
		}
		if puts := w.puts.logs(); len(puts) != 5 {
			t.Errorf("%d puts of 5 segments: %v", len(puts), puts)
		}
		for i, p := range all {
			if n := len(w.shared(".log")); n != 5 {
				t.Errorf("%d objects when %d volumes have deleted a segment", n, i)
			}
			p.deleteSegment("b-0", 0)
			p.after(2 * time.Hour)
			if n := len(p.v.Deletions.Pending()); n > 0 {
				t.Errorf("%d tombstones are left", n)
			}
		}
		if n := len(w.shared(".log")); n != 4 {
			t.Errorf("%d objects are left of 4 that are needed", n)
		}
		if left := w.shared(".doomed"); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
	})
}

// A volume that dies during an upload delays the other volumes until its claim expires. Their other
// partitions continue meanwhile.
func TestUploaderDies(t *testing.T) {
	bubble(t, func(w *world) {
		all := peers(w, 2, func(w *world) {
			w.fill("a-0", 1)
			w.checkpoint(map[string]uint64{"a-0": 1000, "b-0": 1000})
		})
		hangs := make(chan struct{})
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") {
				close(hangs)
				<-ctx.Done()
				return ctx.Err()
			}
			return nil
		})
		all[0].open()
		defer all[0].close()
		<-hangs
		w.store.SetHook(nil)
		all[0].halt()
		all[1].fill("b-0", 1)
		all[1].open()
		defer all[1].close()
		all[1].after(time.Minute)
		all[1].want("a-0", "ll")
		all[1].want("b-0", "ul")
		segments := all[1].b.Evictor.Segments(all[1].partition("a-0"))
		if why := segments[0].Why; why != status.ReasonElsewhere {
			t.Errorf("it waits: %s", why)
		}
		if s := all[1].b.Status(); s.UploadStalled || s.UploadsRunning > 0 {
			t.Errorf("%+v", s)
		}
		all[1].after(5 * time.Minute)
		all[1].want("a-0", "ul")
	})
}

// With store.verify_uploads = "always" the object of another volume is read back, and one with
// other bytes is uploaded again.
func TestVerifyAdopted(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.VerifyAlways = true
		all := peers(w, 2, func(w *world) {
			w.fill("a-0", 1)
			w.checkpoint(map[string]uint64{"a-0": 1000})
		})
		all[0].open()
		defer all[0].close()
		w.after(time.Minute)
		first := w.shared(".log")[0]
		w.store.Corrupt(first, func(b []byte) []byte { b[100]++; return b })
		all[1].open()
		defer all[1].close()
		w.after(10 * time.Minute)
		all[1].want("a-0", "ul")
		if keys := w.shared(".log"); len(keys) != 2 || !slices.Contains(keys, first) {
			t.Errorf("the store has %v", keys)
		}
	})
}

// deleteFirst has the broker delete the first segments of a partition.
func (w *world) deleteFirst(dir string, count int) {
	w.t.Helper()
	for _, s := range w.partition(dir).Segments()[:count] {
		w.deleteSegment(dir, s.Start)
		if !s.Active {
			w.do(w.v.Namespace.Unlink(w.dir(dir), strings.TrimSuffix(s.Name(), ".log")+".index"))
		}
	}
}

// wantShared checks the number of objects and of references for a partition's segments.
func (w *world) wantShared(when, dir string, objects, references int) {
	w.t.Helper()
	of := func(suffix string) int {
		return len(slices.DeleteFunc(w.shared(suffix), func(key string) bool { return !strings.Contains(key, "/"+dir+"/") }))
	}
	if n, gotReferences := of(".log"), of(".ref"); n != objects || gotReferences != references {
		w.t.Errorf("%s: %s has %d objects and %d references, not %d and %d", when, dir, n, gotReferences, objects, references)
	}
}

// Segments that two brokers delete, by retention or with their topic, stay in the store for a third
// broker that is offline for longer than the grace period. They are deleted when the third broker
// has deleted them too.
func TestDeletedWhileOneReplicaIsDown(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		all := peers(w, 3, func(w *world) {
			w.fill("a-0", 4)
			w.fill("b-0", 2)
			w.checkpoint(map[string]uint64{"a-0": 1000, "b-0": 1000})
		})
		for _, p := range all {
			p.open()
			defer p.close()
		}
		w.after(20 * time.Minute)
		w.wantShared("uploaded", "a-0", 4, 12)
		offline := all[2]
		offline.close()
		for _, p := range all[:2] {
			p.deleteFirst("a-0", 3)
			p.deleteFirst("b-0", 3)
		}
		w.after(2 * day)
		w.wantShared("while one is down", "a-0", 4, 6)
		w.wantShared("while one is down", "b-0", 2, 2)
		offline.open()
		w.after(time.Minute)
		offline.want("a-0", "uuuul")
		offline.want("b-0", "uul")
		offline.deleteFirst("a-0", 3)
		offline.deleteFirst("b-0", 3)
		w.after(2 * time.Hour)
		w.wantShared("at the end", "a-0", 1, 3)
		w.wantShared("at the end", "b-0", 0, 0)
	})
}

// A partition that leaves a broker and returns during the grace period of its deletion uses the
// same objects through new references. Removing the old references does not affect it.
func TestBackWhileDeletionsWait(t *testing.T) {
	bubble(t, func(w *world) {
		all := peers(w, 2, func(w *world) {
			w.fill("a-0", 4)
			w.checkpoint(map[string]uint64{"a-0": 1000})
		})
		for _, p := range all {
			p.open()
			defer p.close()
		}
		w.after(20 * time.Minute)
		moved := all[1]
		moved.deleteFirst("a-0", 5)
		w.after(30 * time.Minute)
		moved.close()
		w.do(os.RemoveAll(filepath.Join(moved.path, "a-0")))
		moved.fill("a-0", 4)
		moved.open()
		w.after(20 * time.Minute)
		moved.want("a-0", "uuuul")
		w.wantShared("back", "a-0", 4, 12)
		w.after(2 * time.Hour)
		w.wantShared("after the grace", "a-0", 4, 8)
		all[0].deleteFirst("a-0", 4)
		w.after(2 * time.Hour)
		w.wantShared("when the other one has deleted it", "a-0", 4, 4)
		if puts := w.puts.logs(); len(puts) != 4 {
			t.Errorf("%d puts of 4 segments", len(puts))
		}
	})
}
