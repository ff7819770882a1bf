//go:build nightly

package checked

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

// TestFlippedBitInStateFile flips each bit of each state file and marker. A check may pass only if the volume then
// opens without a warning, owns its objects, and finds the object of each segment.
func TestFlippedBitInStateFile(t *testing.T) {
	c := newChecked(t, sim.New(sim.Options{}), "a")
	c.Upload()
	c.evict()
	c.WriteManifests()
	c.must(c.Disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.Renew = false }))

	var found []check.Finding
	o := c.options(&found)
	o.Deep = false
	o.Location = &backing.Location{Prefix: replicatest.Prefix, Shared: bucket.JoinKey(replicatest.Prefix, bucket.SharedDir)}
	passes := func() bool {
		found = nil
		_, err := check.Run(t.Context(), o)
		return err == nil && len(found) == 0
	}
	c.Close()

	original := c.stateFiles()
	if err := c.openCleanly(); !passes() || err != nil {
		t.Fatalf("without damage, the check finds %v, and the mount %v", found, err)
	}

	for _, path := range slices.Sorted(maps.Keys(original)) {
		var failures []string
		for bit := range 8 * len(original[path]) {
			c.restoreState(original)
			flipped := slices.Clone(original[path])
			flipped[bit/8] ^= 1 << (bit % 8)
			c.must(os.WriteFile(path, flipped, 0))

			if !passes() {
				continue
			}
			if err := c.openCleanly(); err != nil {
				failures = append(failures, fmt.Sprintf("%q: %v", flipped, err))
			}
		}
		if len(failures) > 0 {
			t.Errorf("the check passes after %d flips in %s, such as\n%s\n%s", len(failures), path, failures[0], failures[len(failures)-1])
		}
	}
}

// stateFiles returns the content of tierfs's own files by their paths.
func (c *checked) stateFiles() map[string][]byte {
	files := map[string][]byte{}
	c.must(filepath.WalkDir(c.Dir, func(path string, e fs.DirEntry, err error) error {
		isMarker := strings.HasSuffix(path, backing.RemoteSuffix) || strings.HasSuffix(path, backing.UploadedSuffix)
		isState := strings.Contains(path, "/"+backing.StateDir) && !strings.Contains(path, "/reserve/")
		if err == nil && e.Type().IsRegular() && (isMarker || isState) {
			files[path], err = os.ReadFile(path)
		}
		return err
	}))
	return files
}

// restoreState keeps the inodes, because that of .tierfs/volume identifies the disk.
func (c *checked) restoreState(original map[string][]byte) {
	now := c.stateFiles()
	for path := range now {
		if _, existed := original[path]; !existed {
			c.must(os.Remove(path))
		}
	}
	for path, content := range original {
		if have, exists := now[path]; !exists || !slices.Equal(have, content) {
			c.must(os.WriteFile(path, content, 0o600))
		}
	}
}

// openCleanly opens and closes the volume, and returns what is wrong with it. It does not change the store.
func (c *checked) openCleanly() (err error) {
	var warnings strings.Builder
	v, err := volume.Open(c.t.Context(), volume.Options{
		Root: c.Root, Store: bucket.Plain(c.store), Prefix: replicatest.Prefix, Name: "a",
		Share: membership.Sharing{Group: replicatest.Group, Prefix: replicatest.Prefix},
		Log:   slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, v.Close())
		if warnings.Len() > 0 {
			err = errors.Join(err, errors.New(warnings.String()))
		}
	}()

	if owner := c.storedOwner(); owner.Volume != v.Owner.Identity().ID {
		return fmt.Errorf("the store names the volume %s", owner.Volume)
	}
	p, _ := v.Table.PartitionOf(replicatest.Partition)
	for _, s := range p.Segments()[:2] {
		if _, exists := c.store.Bytes(v.Table.ObjectKey(s)); !exists || p.Reason() != "" {
			return fmt.Errorf("segment %d has no object, or is not tiered: %q", s.Start, p.Reason())
		}
	}
	return nil
}

func (c *checked) storedOwner() bucket.Owner {
	content, _ := c.store.Bytes(bucket.OwnerKey(replicatest.Prefix, "a"))
	owner, err := bucket.ParseOwner(content)
	c.must(err)
	return owner
}
