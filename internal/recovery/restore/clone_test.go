//go:build system

package restore

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// A clone neither claims a running broker's volume nor deletes its objects, whatever the clone's
// own broker deletes. Versions that would delete them refuse the clone's format.
func TestClone(t *testing.T) {
	b, dir := lost(t, 2, time.Minute), t.TempDir()
	before := b.Keys()
	owner, _ := b.Bytes(bucket.OwnerKey(catalogtest.Prefix, catalogtest.Volume))
	root := open(t, dir)
	o := options(root, b)
	o.As = "clone"
	if _, err := Run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	if version, err := backing.ReadFormat(open(t, filepath.Join(dir, ".tierfs"))); version == 0 || err != nil {
		t.Errorf("format version %d, %v", version, err)
	}
	v := whole(t, root, b, 2)
	fd := open(t, filepath.Join(dir, "a-0"))
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, start := range []uint64{0, catalogtest.PerSegment} {
		d := volume.Dir{FD: fd, Handle: h}
		name := backing.SegmentName(start)
		check(t, v.Namespace.Rename(d, name, d, name+".deleted", 0))
		check(t, v.Namespace.Unlink(d, name+".deleted"))
	}
	due, _ := v.Deletions.Due(time.Now().Add(time.Hour), 10)
	if n, err := v.Collector.Collect(t.Context(), due); n != 2 || err != nil {
		t.Errorf("retired %d of %d, %v", n, len(due), err)
	}
	after := b.Keys()
	for _, key := range before {
		if !slices.Contains(after, key) {
			t.Errorf("%s was deleted", key)
		}
	}
	for _, key := range after {
		if !slices.Contains(before, key) && !strings.HasPrefix(key, "p/clone/") {
			t.Errorf("%s is new", key)
		}
	}
	if now, _ := b.Bytes(bucket.OwnerKey(catalogtest.Prefix, catalogtest.Volume)); string(now) != string(owner) {
		t.Errorf("the owner was %s, is %s", owner, now)
	}
	o.Root = open(t, t.TempDir())
	if _, err := Run(t.Context(), o); err == nil || errors.Is(err, ownership.ErrNotOwner) {
		t.Errorf("a second clone of the same name: %v", err)
	}
}

// A rehearsal on a copy of the broker's disk is refused, because its markers would cause the deletion
// of the original's objects.
func TestCloneOnCopy(t *testing.T) {
	b := lost(t, 1, time.Hour)
	root, _ := restored(t, b, 1)
	o := options(root, b)
	o.As, o.Older = "clone", true
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "empty directory") {
		t.Errorf("got %v", err)
	}
	whole(t, root, b, 1)
}
