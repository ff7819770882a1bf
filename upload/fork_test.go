//go:build system

package upload

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/upload/evict"
)

// copyTo returns a copy of a volume's disk with another prefix in its settings. It is not open.
func (w *world) copyTo(prefix string) *world {
	w.t.Helper()
	c := &world{t: w.t, path: w.t.TempDir(), store: w.store, puts: w.puts, tier: w.tier, opt: w.opt}
	w.do(exec.Command("cp", "-a", w.path+"/.", c.path).Run())
	c.tier.Prefix, c.tier.Share.Prefix, c.opt.Housekeeping.Prefix = prefix, prefix, prefix
	return c
}

// evictAll uploads and evicts every sealed segment.
func evictAll() evict.Retention {
	return evict.Retention{For: func(string) evict.Rule { return evict.Rule{Tiered: true} }}
}

// Copies of three brokers' disks run under another prefix and delete a topic, first without and
// then with ownership. Through several sweeps the original cluster loses nothing.
func TestCopiedCluster(t *testing.T) {
	for _, group := range []string{"", "c"} {
		bubble(t, func(w *world) {
			t := w.t
			w.enableHousekeeping()
			h := &w.opt.Housekeeping
			h.SweepInterval, h.VerifyInterval, h.MinAge = time.Hour, time.Hour, time.Hour
			w.opt.Retention = evictAll()
			production := peers(w, 3, func(w *world) {
				w.tier.Share.Group = group
				w.fill("a-0", 3)
				w.fill("b-0", 3)
				w.checkpoint(map[string]uint64{"a-0": 1000, "b-0": 1000})
			})
			for _, p := range production {
				p.open()
				defer p.close()
			}
			w.after(time.Hour)
			for _, p := range production {
				p.want("a-0", "rrrl")
				p.close() // so that whatever changes in the store is the copies' doing
			}
			// The original's sweep would delete this upload, to which nothing refers.
			first := w.store.Keys()[slices.IndexFunc(w.store.Keys(), func(key string) bool { return strings.HasSuffix(key, ".log") })]
			orphan := first[:len(first)-len("0123.log")] + "0123.log"
			w.do(storetest.ErrOf(w.store.Put(t.Context(), orphan, objstore.BytesBody([]byte("late")), objstore.PutOptions{})))
			before := w.store.Keys()
			var staging []*world
			for _, p := range production {
				c := p.copyTo("staging")
				c.open()
				defer c.close()
				c.deleteFirst("a-0", 4)
				staging = append(staging, c)
			}
			w.after(2 * time.Hour)
			if err := staging[0].v.Owner.Err(); !errors.Is(err, backing.ErrLocation) || !slices.Equal(before, w.store.Keys()) {
				t.Fatalf("the copy: %v; the store had %v, and has %v", err, before, w.store.Keys())
			}
			forkAndDelete(w, staging, before)
		})
	}
}

// forkAndDelete forks the copies and lets them delete their other topic. before are the store's keys.
func forkAndDelete(w *world, staging []*world, before []string) {
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if (op == "delete" || op == "put") && slices.Contains(before, key) {
			w.t.Errorf("a fork sends %s for %s", op, key)
		}
		return nil
	})
	for _, c := range staging {
		w.do(c.b.Gate.TakeOwnership(w.t.Context(), false))
	}
	w.after(3 * time.Hour)
	if w.tier.Share.Group != "" {
		w.wantShared("forked", "b-0", 3, 18)
	}
	for _, c := range staging {
		if kept := c.b.Housekeeper.Result(); kept.Swept.IsZero() || kept.Missing > 0 {
			w.t.Errorf("a fork's housekeeping: %+v", kept)
		}
		c.deleteFirst("b-0", 4)
	}
	w.after(3 * time.Hour)
	after := slices.DeleteFunc(w.store.Keys(), func(key string) bool { return strings.HasPrefix(key, "staging/") })
	if !slices.Equal(before, after) {
		w.t.Errorf("the original's keys were %v, and are %v", before, after)
	}
}
