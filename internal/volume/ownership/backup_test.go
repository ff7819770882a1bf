//go:build system

package ownership

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func (emptyVolume) FindSegments(context.Context, bool) (Sample, error) { return Sample{}, nil }
func (emptyVolume) NoteUnconfirmed(backing.Period) error               { return nil }
func (emptyVolume) NoteTakeover(time.Time) error                       { return nil }

// Only a broker of the same cluster can take the name of a lost volume that has a backup.
func TestNameWithBackup(t *testing.T) {
	for cluster, want := range map[string]string{"": "format the log directory", "new": "different store.volume", "lost": ""} {
		synctest.Test(t, func(t *testing.T) {
			store := sim.New(sim.Options{})
			old, m := newManager(t, store), newManager(t, store)
			if err := old.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
			tailtest.Write(t, bucket.Plain(store), "p/"+old.name, tail.Index{Volume: old.Identity().ID, Cluster: "lost", Written: time.Now()})
			time.Sleep(2 * bucket.HeartbeatTimeout)
			m.name = old.name
			if cluster != "" {
				if err := durable.WriteFile(m.opt.Root, bucket.MetaFile, []byte("version=1\ncluster.id="+cluster+"\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			before := store.Keys()
			err := m.Take(t.Context(), false)
			refused := errors.Is(err, ErrNotOwner) && strings.Contains(err.Error(), want) && slices.Equal(before, store.Keys())
			if (want == "" && err != nil) || (want != "" && !refused) {
				t.Errorf("cluster %q: got %v, and the keys %v", cluster, err, store.Keys())
			}
		})
	}
}
