//go:build system

package gc_test

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

// rehearse runs `restore --as clone`, and does not mount the result.
func (w *world) rehearse(of string) *replicatest.Broker {
	w.t.Helper()
	b := replicatest.Empty(w.t, w.Store, "clone")
	_, err := restore.Run(w.t.Context(), restore.Options{
		Root: b.Root, Store: bucket.Plain(w.Store), Prefix: w.opt.Prefix, SharePrefix: w.opt.SharePrefix, Volume: of, As: "clone",
		TopicIDs: map[string]string{"t": replicatest.TopicID}, Log: slog.New(slog.DiscardHandler),
	})
	w.do(err)
	return b
}

// A clone is listed with its segments, and its removal leaves the store as it was before the rehearsal.
func TestEndRehearsal(t *testing.T) {
	for _, mounted := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.broker("a", 3).WriteManifests()
			before := w.Keys()
			if b := w.rehearse("a"); mounted {
				b.Open()
				b.WriteManifests()
				w.do(b.Owner.FinalHeartbeat(w.t.Context()))
			} else {
				time.Sleep(time.Hour)
			}
			v := w.list()["clone"]
			w.same("clone", []any{v.Clone, v.Segments, v.Partitions}, "[true 3 1]")
			w.remove("clone")
			w.same("keys", w.Keys(), before)
		})
	}
}

func TestRestoredCloneKeepsPrivateObjects(t *testing.T) {
	inWorld(t, func(w *world) {
		w.private(2)
		w.rehearse("v")
		w.keeps("v", "map[clone:2]")
	})
}

// The removal of a fork deletes its references in the original's group, and nothing else there.
func TestEndFork(t *testing.T) {
	inWorld(t, func(w *world) {
		original := w.broker("a", 2)
		original.Close()
		// these allow the eviction
		for _, name := range []string{"recovery-point-offset-checkpoint", bucket.WatermarkFile} {
			w.do(os.WriteFile(filepath.Join(original.Dir, name), []byte("0\n1\nt 0 1000\n"), 0o644))
		}
		original.Open()
		p, _ := original.Table.PartitionOf(replicatest.Partition)
		for _, s := range p.Segments()[:2] {
			w.do(original.Transfers.Evict(w.t.Context(), p, s))
		}
		original.WriteManifests()
		original.Close()
		before := w.Keys()

		fork := replicatest.Empty(w.t, w.Store, "a")
		w.do(exec.Command("cp", "-a", original.Dir+"/.", fork.Dir).Run())
		var err error
		fork.Volume, err = volume.Open(w.t.Context(), volume.Options{
			Root: fork.Root, Store: bucket.Plain(w.Store), Prefix: "staging", Name: "a", Share: membership.Sharing{Group: replicatest.Group, Prefix: "staging", Wait: 1},
		})
		w.do(err)
		w.do(fork.Owner.Take(w.t.Context(), false))
		w.do(fork.Renewer.Renew(w.t.Context()))
		fork.WriteManifests()
		w.do(fork.Owner.FinalHeartbeat(w.t.Context()))

		w.opt.Prefix, w.opt.SharePrefix = "staging", "staging"
		v := w.list()["a"]
		w.same("fork", []any{v.Clone, v.State, v.Segments, len(w.refs("staging/a"))}, []any{true, gc.Unmounted, 2, 2})
		w.remove("a")
		w.same("keys", w.Keys(), before)
	})
}
