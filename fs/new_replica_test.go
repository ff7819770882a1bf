//go:build system

package fs

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// fakeSeeder implements seed.Automatic.
type fakeSeeder struct {
	created     chan seed.Entry
	opening     func(volume.Dir)
	interrupted int
}

func (s *fakeSeeder) Created(dir seed.Entry, _ uint32)                    { s.created <- dir }
func (s *fakeSeeder) Opening(_ context.Context, dir volume.Dir, _ uint32) { s.opening(dir) }
func (s *fakeSeeder) Interrupted(volume.Dir)                              { s.interrupted++ }

// replaceDirectory renames a directory with a leader epoch checkpoint over t-0.
func replaceDirectory(t *testing.T, backingDir string) {
	t.Helper()
	staged := filepath.Join(backingDir, "staged")
	check(t, os.Mkdir(staged, 0o755))
	check(t, os.WriteFile(filepath.Join(staged, bucket.LeaderEpochFile), []byte("seeded"), 0o644))
	check(t, unix.Rename(staged, filepath.Join(backingDir, "t-0")))
}

// Kafka's exclusive create of the checkpoint finds the seeded file, although the kernel has cached
// the empty directory. The root is not locked meanwhile.
func TestDirectoryIsReplacedDuringLookup(t *testing.T) {
	waiting := make(chan volume.Dir)
	replaced := make(chan struct{})
	s := &fakeSeeder{created: make(chan seed.Entry, 2), opening: func(dir volume.Dir) {
		waiting <- dir
		<-replaced
	}}
	m := mountTest(t, func(c *mountConfig) { c.fs.Seeder = s })
	checkpoint := filepath.Join(m.mnt, "t-0", bucket.LeaderEpochFile)
	check(t, os.Mkdir(filepath.Dir(checkpoint), 0o755))
	result := make(chan error)
	go func() {
		_, err := unix.Open(checkpoint, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o644)
		result <- err
	}()
	if dir := <-waiting; <-s.created != (seed.Entry{Name: "t-0", Handle: dir.Handle}) {
		t.Error("the MKDIR has reported another directory")
	}
	check(t, os.Mkdir(filepath.Join(m.mnt, "other-0"), 0o755))
	replaceDirectory(t, m.backingDir)
	close(replaced)
	if err := <-result; err != unix.EEXIST {
		t.Errorf("the create returned %v; want EEXIST", err)
	}
	if content, err := os.ReadFile(checkpoint); string(content) != "seeded" {
		t.Errorf("the checkpoint has %q, %v", content, err)
	}
}

// A replayed LOOKUP seeds nothing. If its directory was replaced, it fails with ESTALE, even while
// the old directory is still open.
func TestReplayedLookupOfANewReplica(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	check(t, os.Mkdir(l.at("t-0"), 0o755))
	old, err := os.Open(l.at("t-0"))
	check(t, err)
	in := l.request(l.lookup("t-0").NodeId)
	in.Unique |= fusedev.ReplayedBit
	l.takeOver()
	s := &fakeSeeder{opening: func(volume.Dir) { t.Error("a replayed request waits") }}
	l.f.seeder = s
	var out fuse.EntryOut
	if code := l.f.Lookup(nil, &in, bucket.LeaderEpochFile, &out); !code.Ok() || out.NodeId != 0 || s.interrupted != 1 {
		t.Errorf("in the empty directory: %v, node %d, %d interruptions", code, out.NodeId, s.interrupted)
	}
	replaceDirectory(t, l.path)
	wantStale := func(when string) {
		if code := l.f.Lookup(nil, &in, bucket.LeaderEpochFile, &out); code != fuse.Status(unix.ESTALE) || s.interrupted != 1 {
			t.Errorf("%s: %v, %d interruptions", when, code, s.interrupted)
		}
	}
	wantStale("while the old directory is open")
	check(t, old.Close())
	wantStale("after it was closed")
}
