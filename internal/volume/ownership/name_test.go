//go:build system

package ownership

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Only the next disk of the same log directory can take a name that has a recent heartbeat.
func TestNameOfReplacedDisk(t *testing.T) {
	const formatted = "cluster.id=C\nnode.id=3\ndirectory.id=new\n"
	for name, tc := range map[string]struct {
		meta, mountpoint string
		oldRuns, taken   bool
	}{
		"a new disk":            {formatted, "/data", false, true},
		"the old mount runs":    {formatted, "/data", true, false},
		"another log directory": {formatted, "/data2", false, false},
		"another broker":        {"cluster.id=C\nnode.id=4\ndirectory.id=new\n", "/data", false, false},
		"another cluster":       {"cluster.id=D\nnode.id=3\ndirectory.id=new\n", "/data", false, false},
		"a copy":                {"cluster.id=C\nnode.id=3\ndirectory.id=old\n", "/data", false, false},
		"not formatted":         {"", "/data", false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			store := sim.New(sim.Options{})
			old, m := newManager(t, store), newManager(t, store)
			must(t, old.Check(ctx))
			must(t, summary.Write(ctx, bucket.Plain(store), "p", old.name, &summary.Summary{
				VolumeID: old.Identity().ID, Cluster: "C", Node: "3", Directory: "old", Mountpoint: "/data",
			}))
			m.name = old.name
			m.opt.TakeOwnership = true // the setting is not enough
			m.opt.Mountpoint = tc.mountpoint
			must(t, durable.WriteFile(m.opt.Root, bucket.MetaFile, []byte(tc.meta), 0o600))
			if err := m.Check(ctx); !errors.Is(err, backing.ErrNameTaken) {
				t.Fatalf("%s: %v", name, err)
			}
			time.Sleep(time.Minute)
			if tc.oldRuns {
				must(t, storetest.ErrOf(store.Put(ctx, bucket.VolumeManifestKey("p", old.name), objstore.BytesBody(nil), objstore.PutOptions{})))
			}
			recognized := errors.Is(m.Check(ctx), backing.ErrDiskReplaced)
			taken := m.Take(ctx, false) == nil
			last, _, err := m.heartbeats.read(ctx, old.Identity().Epoch)
			must(t, err)
			if recognized != tc.taken || taken != tc.taken || last.Unmounted != tc.taken || last.Volume != old.Identity().ID {
				t.Errorf("%s: recognized %v, taken %v, and the old heartbeat is %+v", name, recognized, taken, last)
			}
		})
	}
}
