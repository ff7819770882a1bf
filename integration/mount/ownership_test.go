//go:build nightly

package mount

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestCopiedBackingDir mounts a copy of a backing directory while the original is mounted. The copy is
// readable, but the original owns the objects. The copy therefore uploads and deletes nothing, and
// reports why.
func TestCopiedBackingDir(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "a", "b")
	p.Mount()
	p.Evict()
	p.Stop()
	c := copyBackingDir(p)
	p.Mount()
	p.AwaitOwner()
	c.Mount()
	checkNotOwner(c, "the directory is a copy")
	if ours, theirs := p.Status(), c.Status(); ours.Volume != theirs.Volume || ours.PID == theirs.PID || ours.Supervisor.PID != p.Daemon.Process().PID() {
		t.Errorf("the original says %+v, the copy %+v", ours, theirs)
	}
	c.VerifyAll()
	if n := c.Metric("tierfs_store_requests_total", "op", "get"); n == 0 {
		t.Error("the copy was read without the store")
	}

	uploads := len(p.Live())
	p.Roll("a-0")
	c.Roll("a-0")
	awaitUploaded(p, uploads+1)
	checkUploadsNothing(c, 1)
	checkDeletesNothing(c, p)
	maps.DeleteFunc(c.Logs, func(name string, _ []byte) bool { // only the original may delete it
		_, ok := p.Logs[name]
		return !ok
	})

	// Check the copy again after a restart, while the original's mount is dead.
	p.Must(p.Daemon.Kill())
	c.Stop()
	c.Mount()
	checkNotOwner(c, "the directory is a copy")
	if r, err := p.Daemon.Run(p.Ctx, "status", p.BackingDir); err != nil || r.Code != 1 || !strings.Contains(r.Stderr, "no daemon answers") {
		t.Errorf("the status of the dead original is %+v, %v", r, err)
	}
	c.VerifyAll()
	p.Mount()
	p.AwaitOwner()
	uploads = len(p.Live())
	p.Roll("b-0")
	awaitUploaded(p, uploads+1)
	p.VerifyAll()
	checkUploadsNothing(c, 1)
}

// TestRolledBackBackingDir rolls a backing directory back to an older state on the same inodes, as
// restoring a disk snapshot does. The mount must not become the owner, because it does not know the
// later uploads.
func TestRolledBackBackingDir(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "a", "b")
	p.Mount()
	p.Evict()
	p.Stop()
	older := filepath.Join(t.TempDir(), "older")
	p.Must(copyTree(p.BackingDir, older))
	guards, err := filepath.Glob(filepath.Join(older, "*RUN-tierfs-mount-FIRST*"))
	p.Must(err)
	for _, guard := range guards { // it has hard links, which cp would turn into new inodes
		p.Must(os.RemoveAll(guard))
	}
	p.Mount()
	p.AwaitOwner()
	uploads := len(p.Live())
	p.Roll("a-0")
	awaitUploaded(p, uploads+1)
	p.Stop()

	before := volumeObjects(p)
	same := inodeOf(p, ".tierfs/volume")
	rollBack(p, older)
	if now := inodeOf(p, ".tierfs/volume"); now != same {
		t.Fatalf("the identity was inode %d and is %d: this is a copy", same, now)
	}
	// another volume in the bucket, which deletes after its grace period
	other := fixture.NewPlain(t, p.Store, fixture.ShortGraceSettings, "a", "b")
	other.Mount()
	other.Evict()
	for range 2 {
		p.Mount()
		checkNotOwner(p, "rolled back to an older state")
		p.VerifyAll()
		p.Roll("b-0")
		checkDeletesNothing(p, other)
		p.Stop()
	}
	unchangedObjects(p, before)
	if findings := other.Check(); len(findings) != 0 {
		t.Errorf("the other volume: %v", findings)
	}
}

// TestSnapshotOfMount resets the backing directory's ownership state to what it was during the last
// mount, as a snapshot from that time does. This also counts as a rollback, even if the mount was
// paused when it ended.
func TestSnapshotOfMount(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "a")
	p.Mount()
	p.AwaitOwner()
	p.Evict()
	epoch, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/.tierfs/epoch", p.Backing.Fd()))
	p.Must(err)
	_, err = p.Daemon.Do(t.Context(), "pause", p.BackingDir)
	p.Must(err)
	p.Stop()
	p.Must(os.WriteFile(filepath.Join(p.BackingDir, ".tierfs", "epoch"), epoch, 0o600))
	p.Mount()
	checkNotOwner(p, "restore --older")
	p.VerifyAll()
}

// rollBack replaces the contents of the backing directory with an older state. Files that exist in
// both keep their inodes.
func rollBack(p *fixture.Plain, older string) {
	p.T.Helper()
	entries, err := os.ReadDir(p.BackingDir)
	p.Must(err)
	for _, e := range entries {
		if e.Name() != ".tierfs" {
			p.Must(os.RemoveAll(filepath.Join(p.BackingDir, e.Name())))
		}
	}
	entries, err = os.ReadDir(filepath.Join(p.BackingDir, ".tierfs"))
	p.Must(err)
	for _, e := range entries {
		if e.Name() != "volume" {
			p.Must(os.RemoveAll(filepath.Join(p.BackingDir, ".tierfs", e.Name())))
		}
	}
	p.Must(copyTree(older, p.BackingDir))
	for name := range p.Logs {
		if _, err := os.Stat(filepath.Join(older, strings.TrimSuffix(name, ".log")+".remote")); err != nil {
			if _, err := os.Stat(filepath.Join(older, name)); err != nil {
				delete(p.Logs, name)
			}
		}
	}
}

func inodeOf(p *fixture.Plain, name string) uint64 {
	p.T.Helper()
	var st syscall.Stat_t
	p.Must(syscall.Stat(p.Path(name), &st))
	return st.Ino
}

// awaitUploaded waits until n segments are uploaded, and checks that the store has exactly the
// volume's uploads.
func awaitUploaded(p *fixture.Plain, n int) {
	p.T.Helper()
	p.Eventually("the sealed segment is uploaded", func() bool { return len(p.Live()) == n })
	have, err := p.Store.Uploads(p.Status().Volume)
	p.Must(err)
	live := p.Live()
	for key := range have {
		if _, ok := live[key]; !ok {
			p.T.Errorf("%s is in the store, and the owner does not name it", key)
		}
	}
	if len(have) != len(live) {
		p.T.Errorf("the store has %d uploads of %d", len(have), len(live))
	}
}

// checkUploadsNothing checks that the given number of sealed segments are local, and stay local
// after an eviction request.
func checkUploadsNothing(p *fixture.Plain, segments int64) {
	p.T.Helper()
	r, err := p.Daemon.Run(p.Ctx, "evict", "--all", p.BackingDir)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stderr, "does not own") {
		p.T.Errorf("evict: %+v, %v", r, err)
	}
	if s := p.Status(); s.Segments["sealed"] != segments || !s.UploadStalled || s.UploadLag == 0 {
		p.T.Errorf("%d segments are sealed: %+v", segments, s)
	}
	if n := p.Metric("tierfs_store_requests_total", "op", "put") + p.Metric("tierfs_store_requests_total", "op", "delete"); n != 0 {
		p.T.Errorf("%v PUTs and DELETEs", n)
	}
}

// checkDeletesNothing removes an uploaded segment and waits out the grace period. The period is
// known to be over when owner has deleted a segment that was removed later.
func checkDeletesNothing(p *fixture.Plain, owner *fixture.Plain) {
	p.T.Helper()
	waiting := p.Metric("tierfs_tombstones")
	before := p.RemoveFirst("b-0")
	if n := p.Metric("tierfs_tombstones"); n != waiting+1 {
		p.T.Errorf("%v tombstones, then a segment is removed, and there are %v", waiting, n)
	}
	gone := owner.RemoveFirst("a-0")
	owner.Eventually("the owner deletes its objects", func() bool { return !owner.Has(gone) })
	if !p.Has(before) {
		p.T.Errorf("%s was deleted by a mount that does not own the volume", before)
	}
	if n := p.Metric("tierfs_store_requests_total", "op", "delete"); n != 0 {
		p.T.Errorf("%v DELETEs", n)
	}
	if n := p.Metric("tierfs_tombstones"); n != waiting+1 {
		p.T.Errorf("%v tombstones are left of %v", n, waiting+1)
	}
}

// volumeObjects returns all objects of the volume except the owner object.
func volumeObjects(p *fixture.Plain) map[string]bool {
	p.T.Helper()
	volume := strings.Split(string(p.Read(".tierfs/volume")), `"`)[3]
	all, err := p.Store.Uploads(volume)
	p.Must(err)
	return all
}

func unchangedObjects(p *fixture.Plain, before map[string]bool) {
	p.T.Helper()
	fixture.Unchanged(p.T, before, volumeObjects(p))
}
