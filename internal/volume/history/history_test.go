package history

import (
	"context"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume/deletion"
)

const notedPath = "a-0"

// notedKeeper returns a keeper with one noted removal, and a function that counts the history
// manifests in its store.
func notedKeeper(t *testing.T) (k *Keeper, stored func() int) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	run := func(_ string, do func() error) error { return do() }
	k, err = Open(Options{
		Period: 24 * time.Hour, History: func(string) time.Duration { return time.Hour },
		StateDir: int(dir.Fd()), Store: bucket.Plain(sim.New(sim.Options{})), Prefix: "p", Queue: new(deletion.Queue),
		Step: run, Point: run, Log: slog.New(slog.DiscardHandler),
		Volume: Volume{
			Identity:   func() backing.Identity { return backing.Identity{Name: "v"} },
			CheckOwner: func(context.Context) error { return nil },
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	k.Note(Removal{Manifest: bucket.Manifest{Path: notedPath}, Next: 1, Cleaned: true})
	return k, func() (n int) {
		for _, e := range k.list() {
			if _, err := k.opt.Store.Head(t.Context(), k.key(e.id)); err == nil && e.manifest.History != nil {
				n++
			}
		}
		return n
	}
}

// A pass also stores a removal that Persist is saving when the pass begins.
func TestSyncRemovalsDuringPersist(t *testing.T) {
	k, stored := notedKeeper(t)
	saving := make(chan struct{})
	synced := make(chan struct{})
	k.opt.Step = func(_ string, do func() error) error {
		close(saving)
		select {
		case <-synced:
		case <-time.After(100 * time.Millisecond): // a goroutine that waits for a mutex sends no event
		}
		return do()
	}
	var persist sync.WaitGroup
	persist.Go(func() { k.Persist(bucket.HashPartition("", notedPath)) })
	<-saving
	err := k.SyncRemovals(t.Context(), notedPath)
	close(synced)
	persist.Wait()
	if n := stored(); err != nil || n != 1 {
		t.Errorf("the store has %d history manifests, want 1: %v", n, err)
	}
}

// The backup waits for SyncRemovals, which therefore does not search for replicas that have moved.
func TestSyncRemovalsDoesNotSearchTheCatalog(t *testing.T) {
	k, stored := notedKeeper(t)
	removed := &bucket.FinalManifest{Manifest: bucket.Manifest{Path: "b-0"}}
	k.stamp(removed, k.opt.Period)
	removed.Removed = removed.Removed.Add(-2 * firstCheck)
	k.add(&entry{id: name{dir: bucket.DeletedDir}, manifest: removed})
	err := k.SyncRemovals(t.Context(), notedPath)
	if n := stored(); err != nil || n != 1 || !k.checked.IsZero() {
		t.Errorf("%d history manifests, a search at %v: %v", n, k.checked, err)
	}
}

// Trimmed epochs leave the log start offset of a history manifest alone, and their number is bounded.
func TestAbsorbTrimmedEpochs(t *testing.T) {
	k, _ := notedKeeper(t)
	m := k.describe(Removal{Next: 40}, time.Hour)
	for i := range maxTrimmedEpochs + 1 {
		absorb(m, k.describe(Removal{TrimmedEpochs: strconv.Itoa(i)}, time.Hour))
	}
	if lists := m.History.TrimmedEpochs; m.LogStart != 40 || len(lists) != maxTrimmedEpochs || lists[0] != "1" {
		t.Errorf("the log starts at %d, and the lists are %q", m.LogStart, lists)
	}
}
