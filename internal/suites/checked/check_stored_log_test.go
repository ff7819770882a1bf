//go:build system

package checked

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
)

// grow adds segments until the active one has that number.
func (c *checked) grow(active uint64) {
	c.Close()
	for i := uint64(3); i <= active; i++ {
		c.Segment(i * replicatest.PerSegment)
	}
	c.Open()
}

// lose deletes all objects of the segment whose base offset ends in base.
func (c *checked) lose(base string) {
	c.t.Helper()
	keys := slices.DeleteFunc(c.store.Keys(), func(key string) bool { return !strings.Contains(key, "000"+base+"-") })
	c.must(c.store.Delete(c.t.Context(), keys...))
}

// finds requires findings of one kind, one of which contains text.
func (c *checked) finds(kind check.Kind, text string) {
	c.t.Helper()
	found := slices.DeleteFunc(c.check(), func(f check.Finding) bool { return f.Kind == check.ReferenceMissing })
	if !slices.ContainsFunc(found, func(f check.Finding) bool { return strings.Contains(f.Problem, text) }) ||
		slices.ContainsFunc(found, func(f check.Finding) bool { return f.Kind != kind }) {
		c.t.Errorf("want %s with %q, found %v", kind, text, found)
	}
}

// Replicas take turns uploading, delete segments at different times, and write manifests late.
func TestUndamagedLogHasNoFindings(t *testing.T) {
	store := sim.New(sim.Options{})
	a, b := newChecked(t, store, "a"), newChecked(t, store, "b")
	for i, step := range []func(){
		a.Upload, a.WriteManifests,
		func() { a.grow(5) }, func() { a.UploadFrom(160) }, a.WriteManifests, // offsets 80 to 159 are left to b
		func() { b.grow(4) }, func() { b.UploadFrom(120) }, b.WriteManifests,
		a.Upload, b.Upload, a.evict, a.WriteManifests, b.WriteManifests,
		func() { a.Delete(0) }, func() { b.Delete(0) }, a.collectGarbage, b.collectGarbage, // the manifests name a deleted object
		func() { a.Delete(40) }, a.collectGarbage, a.WriteManifests, b.WriteManifests,
	} {
		step()
		if found := append(a.check(), b.check()...); len(found) > 0 {
			t.Fatalf("after step %d: %v", i, found)
		}
	}
}

func TestCheckNamesOtherCopiesAndLostOffsets(t *testing.T) {
	store := sim.New(sim.Options{})
	a, b := newChecked(t, store, "a"), newChecked(t, store, "b")
	for _, c := range []*checked{a, b} {
		c.Upload()
		c.WriteManifests()
	}
	a.evict()
	a.lose("000")
	a.finds(check.RemoteObjectMissing, "offsets 0 to 39 have no other copy")
	b.repairsAll()
	b.Upload()
	a.finds(check.RemoteObjectMissing, b.stem().Log()+" is another copy")
}

func TestCheckFindsGaps(t *testing.T) {
	t.Run("after the end of a lagging replica", func(t *testing.T) {
		store := sim.New(sim.Options{})
		a, b := newChecked(t, store, "a"), newChecked(t, store, "b")
		b.grow(5)
		for _, c := range []*checked{a, b} {
			c.Upload()
			c.WriteManifests()
		}
		b.lose("120")
		a.finds(check.Gap, "offsets 120 to 159")
	})
	t.Run("of which no file is left", func(t *testing.T) {
		c := newChecked(t, sim.New(sim.Options{}), "a")
		c.Upload()
		c.WriteManifests()
		c.lose("040")
		files, err := filepath.Glob(filepath.Join(c.Dir, replicatest.Partition, "*040.*"))
		c.must(err)
		for _, name := range files {
			c.must(os.Remove(name))
		}
		c.finds(check.Gap, "offsets 40 to 79")
	})
}

// A copied disk runs at the same time as its original, with the same node id and directory id.
func TestCheckFindsConflict(t *testing.T) {
	store := sim.New(sim.Options{})
	a, twin := newChecked(t, store, "a"), newChecked(t, store, "a2")
	for _, c := range []*checked{a, twin} {
		c.Upload()
		c.WriteManifests()
	}
	a.finds(check.Conflict, "both are running as node")
}

func TestCheckReportsWhatItMayNotRead(t *testing.T) {
	store := sim.New(sim.Options{})
	a, b := newChecked(t, store, "a"), newChecked(t, store, "b")
	a.Upload()
	b.Upload()
	store.SetHook(func(_ context.Context, _, key string) error {
		if strings.HasPrefix(key, replicatest.Prefix+"/b/") {
			return objstore.ErrAuth
		}
		return nil
	})
	a.finds(check.Unchecked, "was not compared")
}
