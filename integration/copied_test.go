package integration

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// soon sets a grace period that is short enough for a test.
const soon = "[retention]\ndelete_grace = \"1 s\"\n"

// TestCopiedSource mounts a copy of a backing directory while the original is mounted. The copy is
// readable, but the original owns the objects. The copy therefore uploads and deletes nothing, and
// reports why.
func TestCopiedSource(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), soon, "a", "b")
	p.mount()
	p.evict()
	p.stop()
	c := p.copied()
	p.mount()
	p.owns()
	c.mount()
	c.ownsNot("the directory is a copy")
	if ours, theirs := p.status(), c.status(); ours.Volume != theirs.Volume || ours.PID == theirs.PID || ours.Holder.PID != p.daemon.Process().PID() {
		t.Errorf("the original says %+v, the copy %+v", ours, theirs)
	}
	c.allWhole()
	if n := c.metric("tierfs_store_requests_total", "op", "get"); n == 0 {
		t.Error("the copy was read without the store")
	}

	uploads := len(p.live())
	p.roll("a-0")
	c.roll("a-0")
	p.uploaded(uploads + 1)
	c.putsNothing(1)
	c.deletesNothing(p)
	maps.DeleteFunc(c.logs, func(name string, _ []byte) bool { // only the original may delete it
		_, ok := p.logs[name]
		return !ok
	})

	// Check the copy again after a restart, while the original's mount is dead.
	p.must(p.daemon.Kill())
	c.stop()
	c.mount()
	c.ownsNot("the directory is a copy")
	if r, err := p.daemon.Run(p.ctx, "status", p.source); err != nil || r.Code != 1 || !strings.Contains(r.Stderr, "no daemon answers") {
		t.Errorf("who asks for the dead original is answered %+v, %v", r, err)
	}
	c.allWhole()
	p.mount()
	p.owns()
	uploads = len(p.live())
	p.roll("b-0")
	p.uploaded(uploads + 1)
	p.allWhole()
	c.putsNothing(1)
}

// TestRolledBackSource rolls a backing directory back to an older state on the same inodes, as
// restoring a disk snapshot does. The mount must not become the owner, because it does not know the
// later uploads.
func TestRolledBackSource(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), soon, "a", "b")
	p.mount()
	p.evict()
	p.stop()
	older := filepath.Join(t.TempDir(), "older")
	p.must(copyTree(p.source, older))
	guards, err := filepath.Glob(filepath.Join(older, "*RUN-tierfs-mount-FIRST*"))
	p.must(err)
	for _, guard := range guards { // it has hard links, which cp would turn into new inodes
		p.must(os.RemoveAll(guard))
	}
	p.mount()
	p.owns()
	uploads := len(p.live())
	p.roll("a-0")
	p.uploaded(uploads + 1)
	p.stop()

	before := p.objects()
	same := p.inode(".tierfs/volume")
	p.rollBack(older)
	if now := p.inode(".tierfs/volume"); now != same {
		t.Fatalf("the identity was inode %d and is %d: this is a copy", same, now)
	}
	// another volume in the bucket, which deletes after its grace period
	other := newPlain(t, p.store, soon, "a", "b")
	other.mount()
	other.evict()
	for range 2 {
		p.mount()
		p.ownsNot("rolled back to an older state")
		p.allWhole()
		p.roll("b-0")
		p.deletesNothing(other)
		p.stop()
	}
	p.unchangedObjects(before)
	if findings := other.check(); len(findings) != 0 {
		t.Errorf("the other volume: %v", findings)
	}
}

// TestSnapshotOfMount resets the backing directory's ownership state to what it was during the last
// mount, as a snapshot from that time does. This also counts as a rollback, even if the mount was
// paused when it ended.
func TestSnapshotOfMount(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), soon, "a")
	p.mount()
	p.owns()
	p.evict()
	epoch, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/.tierfs/epoch", p.below.Fd()))
	p.must(err)
	_, err = p.daemon.Do(t.Context(), "pause", p.source)
	p.must(err)
	p.stop()
	p.must(os.WriteFile(filepath.Join(p.source, ".tierfs", "epoch"), epoch, 0o600))
	p.mount()
	p.ownsNot("restore --older")
	p.allWhole()
}

func copyTree(from, to string) error {
	if out, err := exec.Command("cp", "-a", "-T", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("cp -a %s: %w: %s", from, err, out)
	}
	return nil
}

// copied returns a copy of an unmounted backing directory, with its own daemon and the same store.
func (p *plain) copied() *plain {
	p.t.Helper()
	root, err := filepath.EvalSymlinks(p.t.TempDir())
	p.must(err)
	c := *p
	c.source, c.logs = filepath.Join(root, "data"), maps.Clone(p.logs)
	p.must(copyTree(p.source, c.source))
	c.below, err = os.Open(c.source)
	p.must(err)
	p.t.Cleanup(func() { p.must(c.below.Close()) })
	c.daemon, err = daemon.New(daemon.Options{Binary: checked, Dir: filepath.Join(root, "tierfs"), BackingDir: c.source, Settings: p.store.Settings + soon})
	p.must(err)
	c.announced = []string{"is not in the store"} // what the original has deleted
	p.t.Cleanup(c.close)
	return &c
}

// rollBack replaces the contents of the backing directory with an older state. Files that exist in
// both keep their inodes.
func (p *plain) rollBack(older string) {
	p.t.Helper()
	entries, err := os.ReadDir(p.source)
	p.must(err)
	for _, e := range entries {
		if e.Name() != ".tierfs" {
			p.must(os.RemoveAll(filepath.Join(p.source, e.Name())))
		}
	}
	entries, err = os.ReadDir(filepath.Join(p.source, ".tierfs"))
	p.must(err)
	for _, e := range entries {
		if e.Name() != "volume" {
			p.must(os.RemoveAll(filepath.Join(p.source, ".tierfs", e.Name())))
		}
	}
	p.must(copyTree(older, p.source))
	for name := range p.logs {
		if _, err := os.Stat(filepath.Join(older, strings.TrimSuffix(name, ".log")+".remote")); err != nil {
			if _, err := os.Stat(filepath.Join(older, name)); err != nil {
				delete(p.logs, name)
			}
		}
	}
}

func (p *plain) inode(name string) uint64 {
	p.t.Helper()
	var st syscall.Stat_t
	p.must(syscall.Stat(p.path(name), &st))
	return st.Ino
}

func (p *plain) status() daemon.Status {
	p.t.Helper()
	s, err := p.daemon.Status(p.ctx)
	p.must(err)
	return s
}

// eventually polls until done returns true.
func (p *plain) eventually(what string, done func() bool) {
	p.t.Helper()
	p.eventuallyAfter(0, what, done)
}

// eventuallyAfter is eventually for a change that tierfs delays on purpose, by up to delay.
func (p *plain) eventuallyAfter(delay time.Duration, what string, done func() bool) {
	p.t.Helper()
	if err := wait.Within(p.ctx, delay+wait.Timeout(), func() (bool, error) { return done(), nil }); err != nil {
		ls, lsErr := p.daemon.Do(p.ctx, "ls", p.view("a-0"))
		p.t.Fatalf("%s: %v\n%s%v", what, err, ls, lsErr)
	}
}

func (p *plain) owns() {
	p.t.Helper()
	p.eventually("the volume is claimed", func() bool { return p.metric("tierfs_owner") == 1 })
	if !p.status().Owner {
		p.t.Error("the status says that this mount does not own the volume")
	}
}

// ownsNot checks that the log, the status and the metrics report that the current mount is not the
// owner.
func (p *plain) ownsNot(why string) {
	p.t.Helper()
	log := p.daemon.Log()
	started := max(0, strings.LastIndex(log.Text(), "msg=unmounted")) // the message may precede "mounted"
	p.must(log.Await(p.ctx, p.daemon.Process(), started, "not the volume's owner"))
	if text := log.Text()[started:]; !strings.Contains(text, why) {
		p.t.Errorf("the log has no %q:\n%s", why, text)
	}
	out, err := p.daemon.Do(p.ctx, "status", p.source)
	if err != nil || !strings.Contains(out, why) || p.status().Owner {
		p.t.Errorf("the status says %v:\n%s", err, out)
	}
	if p.metric("tierfs_owner") != 0 {
		p.t.Error("the metrics say that this mount owns the volume")
	}
}

func (p *plain) allWhole() {
	p.t.Helper()
	for name := range p.logs {
		p.whole(name)
	}
}

// roll starts a new segment, which seals the previous one.
func (p *plain) roll(dir string) {
	p.t.Helper()
	next := uint64(0)
	for name := range p.logs {
		if stem, ok := strings.CutPrefix(name, dir+"/"); ok {
			start, err := strconv.ParseUint(strings.TrimSuffix(stem, ".log"), 10, 64)
			p.must(err)
			next = max(next, start+8*5)
		}
	}
	log, index, _ := segmenttest.Kafka(next, 8, 5, 2000)
	name := fmt.Sprintf("%s/%020d", dir, next)
	p.must(os.WriteFile(p.view(name+".index"), index, 0o644))
	p.must(os.WriteFile(p.view(name+".log"), log, 0o644))
	p.logs[name+".log"] = log
}

// live are the uploads that markers name.
func (p *plain) live() map[string]string {
	p.t.Helper()
	n, err := rig.ReadReferenced(p.path(""))
	p.must(err)
	return n.Live
}

// uploaded waits until n segments are uploaded, and checks that the store has exactly the volume's
// uploads.
func (p *plain) uploaded(n int) {
	p.t.Helper()
	p.eventually("the sealed segment is uploaded", func() bool { return len(p.live()) == n })
	have, err := p.store.Uploads(p.status().Volume)
	p.must(err)
	live := p.live()
	for key := range have {
		if _, ok := live[key]; !ok {
			p.t.Errorf("%s is in the store, and the owner does not name it", key)
		}
	}
	if len(have) != len(live) {
		p.t.Errorf("the store has %d uploads of %d", len(have), len(live))
	}
}

// putsNothing checks that the given number of sealed segments are local, and stay local after an
// eviction request.
func (p *plain) putsNothing(segments int64) {
	p.t.Helper()
	r, err := p.daemon.Run(p.ctx, "evict", "--all", p.source)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stderr, "does not own") {
		p.t.Errorf("evict: %+v, %v", r, err)
	}
	if s := p.status(); s.Segments["sealed"] != segments || !s.UploadStalled || s.UploadLag == 0 {
		p.t.Errorf("%d segments are sealed: %+v", segments, s)
	}
	if n := p.metric("tierfs_store_requests_total", "op", "put") + p.metric("tierfs_store_requests_total", "op", "delete"); n != 0 {
		p.t.Errorf("%v PUTs and DELETEs", n)
	}
}

// deletesNothing removes an uploaded segment and waits out the grace period. The period is known to
// be over when owner has deleted a segment that was removed later.
func (p *plain) deletesNothing(owner *plain) {
	p.t.Helper()
	waiting := p.metric("tierfs_tombstones")
	before := p.removeFirst("b-0")
	if n := p.metric("tierfs_tombstones"); n != waiting+1 {
		p.t.Errorf("%v tombstones, then a segment is removed, and there are %v", waiting, n)
	}
	gone := owner.removeFirst("a-0")
	owner.eventually("the owner deletes its objects", func() bool { return !owner.has(gone) })
	if !p.has(before) {
		p.t.Errorf("%s was deleted by a mount that does not own the volume", before)
	}
	if n := p.metric("tierfs_store_requests_total", "op", "delete"); n != 0 {
		p.t.Errorf("%v DELETEs", n)
	}
	if n := p.metric("tierfs_tombstones"); n != waiting+1 {
		p.t.Errorf("%v tombstones are left of %v", n, waiting+1)
	}
}

// removeFirst removes the first segment of a partition, which is uploaded, and returns its upload.
func (p *plain) removeFirst(dir string) string {
	p.t.Helper()
	first := ""
	for name := range p.logs {
		if strings.HasPrefix(name, dir+"/") && (first == "" || name < first) {
			first = name
		}
	}
	upload := ""
	for key, marker := range p.live() {
		if strings.Contains(marker, strings.TrimSuffix(first, ".log")+".") {
			upload = key
		}
	}
	if upload == "" {
		p.t.Fatalf("%s is not uploaded", first)
	}
	p.must(os.Remove(p.view(first)))
	p.must(os.Remove(p.view(strings.TrimSuffix(first, ".log") + ".index")))
	delete(p.logs, first)
	return upload
}

func (p *plain) has(upload string) bool {
	p.t.Helper()
	all, err := p.store.Uploads(upload)
	p.must(err)
	return all[upload]
}

// objects returns all objects of the volume except the owner object.
func (p *plain) objects() map[string]bool {
	p.t.Helper()
	volume := strings.Split(string(p.read(".tierfs/volume")), `"`)[3]
	all, err := p.store.Uploads(volume)
	p.must(err)
	return all
}

func (p *plain) unchangedObjects(before map[string]bool) {
	p.t.Helper()
	unchanged(p.t, before, p.objects())
}
