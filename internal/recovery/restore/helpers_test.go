package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// uploaded returns a bucket with the given number of private segments in each partition.
func uploaded(t testing.TB, partitions, each int, manifests bool) *catalogtest.Bucket {
	b := catalogtest.New(t)
	b.Payload, b.SidecarObject, b.Metadata = 10, true, map[string]string{layout.TopicIDKey: topicID, layout.LeaderEpochKey: "0:0"}
	b.Claim(time.Hour)
	for n := range partitions {
		inc := marker.NewIncarnation()
		for i := range each {
			b.Segment(fmt.Sprint("a-", n), inc, uint64(i*catalogtest.PerSegment), catalogtest.First)
		}
	}
	if manifests {
		b.PutManifests(nil)
	}
	return b
}

// group returns a bucket with the lost volume, and the options that restore it into a new directory.
func group(t testing.TB) (b *catalogtest.Bucket, v *catalogtest.Replica, o Options, dir string) {
	b, dir = catalogtest.New(t), t.TempDir()
	o = Options{Root: open(t, dir), Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix, Volume: catalogtest.Volume}
	return b, b.Replica(catalogtest.Volume, 1, time.Hour), o, dir
}

const brokerUID, brokerGID = 1234, 5678

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func statOf(t *testing.T, path string) *syscall.Stat_t {
	t.Helper()
	var st syscall.Stat_t
	check(t, syscall.Lstat(path, &st))
	return &st
}

// locked reports whether only root can access a directory.
func locked(t *testing.T, dir string) bool {
	st := statOf(t, dir)
	return st.Uid == 0 && st.Mode&0o077 == 0
}

// eachVisible calls do for each file and directory that the broker sees in the named entries of dir.
func eachVisible(t *testing.T, dir string, names []string, do func(path string, st *syscall.Stat_t)) {
	t.Helper()
	for _, name := range names {
		check(t, filepath.WalkDir(filepath.Join(dir, name), func(path string, e fs.DirEntry, err error) error {
			if err == nil && !strings.HasPrefix(e.Name(), backing.StateDir) {
				do(path, statOf(t, path))
			}
			return err
		}))
	}
}

// wantOwner checks that the named entries of dir, and dir itself as a mount shows it, belong to the
// broker.
func wantOwner(t *testing.T, dir string, names ...string) {
	t.Helper()
	eachVisible(t, dir, names, func(path string, st *syscall.Stat_t) {
		if st.Uid != brokerUID || st.Gid != brokerGID {
			t.Errorf("%s belongs to %d:%d", path, st.Uid, st.Gid)
		}
	})
	var saved backing.RootAttr
	check(t, backing.ReadJSON(open(t, filepath.Join(dir, backing.StateDir)), backing.RootFile, &saved))
	if saved.UID != brokerUID || saved.GID != brokerGID {
		t.Errorf("a mount would show the root as %+v", saved)
	}
}

// unswept reports whether the next mount keeps unknown objects in the store.
func unswept(t *testing.T, dir string) bool {
	t.Helper()
	var h backing.Housekeeping
	if err := backing.ReadJSON(open(t, filepath.Join(dir, ".tierfs")), backing.HousekeepingFile, &h); err != nil {
		t.Fatal(err)
	}
	return !h.Taken.IsZero()
}

// checkpointOf is one of Kafka's checkpoints with these lines.
func checkpointOf(lines ...string) []byte {
	return fmt.Appendf(nil, "0\n%d\n%s\n", len(lines), strings.Join(lines, "\n"))
}

// crashAt runs a restore up to a step, and ends it there as a kill does.
func crashAt(t *testing.T, o Options, step string) {
	t.Helper()
	type crash struct{}
	o.Step = func(name string) {
		if name == step {
			panic(crash{})
		}
	}
	defer func() {
		if r := recover(); r != nil && r != (crash{}) {
			panic(r)
		}
	}()
	_, err := Run(t.Context(), o)
	t.Fatalf("the restore has ended without step %s: %v", step, err)
}

// mustLack is like mustRun for a restore that is incomplete.
func mustLack(t *testing.T, o Options) Result {
	t.Helper()
	result, err := runAsPredicted(t, o)
	if !errors.Is(err, ErrIncomplete) {
		t.Fatalf("the restore returns %v", err)
	}
	return result
}

// mustRun runs a restore, and compares it with a dry run.
func mustRun(t *testing.T, o Options) Result {
	t.Helper()
	result, err := runAsPredicted(t, o)
	if err != nil {
		t.Fatal(err)
	}
	return result
}
