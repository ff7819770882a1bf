//go:build system

package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// restored is a directory with a volume that was restored, and mounted once.
func restored(t *testing.T, b *catalogtest.Bucket, segments int) (root int, dir string) {
	t.Helper()
	dir = t.TempDir()
	root = open(t, dir)
	if _, err := Run(t.Context(), options(root, b)); err != nil {
		t.Fatal(err)
	}
	if err := whole(t, root, b, segments).Close(); err != nil {
		t.Fatal(err)
	}
	return root, dir
}

// A lost .tierfs is recreated from the store without any other change, but not from a volume that
// lacks the segments.
func TestLostState(t *testing.T) {
	for _, lose := range []string{"", "volume", "partitions"} {
		b := lost(t, 2, time.Hour)
		root, dir := restored(t, b, 2)
		var before, after unix.Stat_t
		active := filepath.Join(dir, "a-0", "00000000000000000080.log")
		if err := os.WriteFile(active, []byte("written since"), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := unix.Stat(active, &before); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(filepath.Join(dir, ".tierfs", lose)); err != nil {
			t.Fatal(err)
		}
		if err := backing.CheckState(t.Context(), root); err == nil {
			t.Fatal("a mount would begin a new volume")
		}
		if _, err := Run(t.Context(), options(root, catalogtest.New(t))); err == nil || !strings.Contains(err.Error(), "lists the volumes") {
			t.Errorf("from an empty store: %v", err)
		}
		o := options(root, b)
		o.Explicit, o.TakeOver = true, true
		if _, err := Run(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		if !unswept(t, dir) {
			t.Error("a sweep could delete what this disk does not know, if it is an older state")
		}
		whole(t, root, b, 2)
		if err := unix.Stat(active, &after); err != nil || after != before {
			t.Errorf("the active segment was %+v, is %+v, %v", before, after, err)
		}
	}
}

// An older state receives the segments and partitions that were uploaded since. Data that the store
// lacks is left unchanged.
func TestOlderState(t *testing.T) {
	b := lost(t, 2, time.Hour)
	root, dir := restored(t, b, 2)
	own := filepath.Join(dir, "__consumer_offsets-0")
	if err := os.Mkdir(own, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(own, "00000000000000000007.log"), []byte("local"), 0o644); err != nil {
		t.Fatal(err)
	}
	checkpoint := filepath.Join(dir, recoveryFile)
	if err := os.WriteFile(checkpoint, []byte("0\n3\n__consumer_offsets 0 7\na 0 80\nb 3 80\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	incarnation := func(partition string) marker.Incarnation {
		state, err := backing.ReadPartition(open(t, filepath.Join(dir, partition)))
		if err != nil {
			t.Fatal(err)
		}
		return state.ID()
	}
	a, b3 := incarnation("a-0"), incarnation("b-3")
	for _, start := range []uint64{80, 120} { // uploaded by another machine
		b.Segment("a-0", a, start, catalogtest.First)
		b.Segment("b-3", b3, start, catalogtest.First)
	}
	o := options(root, b)
	o.Explicit, o.TakeOver, o.Older = true, true, true
	result, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if result.Partitions != 2 {
		t.Errorf("%+v", result)
	}
	if unswept(t, dir) {
		t.Error("all was merged, and orphans would stay for ever")
	}
	whole(t, root, b, 4)
	if content, err := os.ReadFile(filepath.Join(own, "00000000000000000007.log")); string(content) != "local" {
		t.Errorf("what is only here: %q, %v", content, err)
	}
	if content, err := os.ReadFile(checkpoint); string(content) != "0\n3\n__consumer_offsets 0 7\na 0 160\nb 3 160\n" {
		t.Errorf("recovery points: %q, %v", content, err)
	}
}

// A partition of an older state is left unchanged if the store has no further records of it before
// a gap.
func TestOlderStateBeforeGap(t *testing.T) {
	b := lost(t, 2, time.Hour)
	root, dir := restored(t, b, 2)
	active := filepath.Join(dir, "a-0", "00000000000000000080.log")
	if err := os.WriteFile(active, []byte("local"), 0o644); err != nil {
		t.Fatal(err)
	}
	state, err := backing.ReadPartition(open(t, filepath.Dir(active)))
	if err != nil {
		t.Fatal(err)
	}
	b.Segment("a-0", state.ID(), 120, catalogtest.First)
	o := options(root, b)
	o.Explicit, o.TakeOver, o.Older, o.Gaps = true, true, true, TruncateAtGaps
	if _, err := Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(active); string(content) != "local" {
		t.Errorf("what is only here: %q, %v", content, err)
	}
}
