//go:build system

package restore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
)

// createPartition does what a broker does for a new topic.
func createPartition(t *testing.T, dir, at string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Join(dir, at), 0o755), os.WriteFile(filepath.Join(dir, at, backing.SegmentName(0)), nil, 0o644))
}

// wantRefused checks that a run refuses a directory on which a broker has run, and changes nothing.
func wantRefused(t *testing.T, o Options, dir string) {
	t.Helper()
	before := filesOf(t, dir)
	if _, err := Run(t.Context(), o); !errors.Is(err, errBrokerRan) {
		t.Errorf("the repeated restore: %v", err)
	}
	if diff := cmp.Diff(before, filesOf(t, dir)); diff != "" {
		t.Error(diff)
	}
}

// iggyScenario returns an Iggy volume, and a directory of the server's user that is empty or has an
// older state. The server has since deleted a topic, and no object of that topic remains.
func iggyScenario(t *testing.T, older bool) (*node, Options, string) {
	n, dir := newNode(t), t.TempDir()
	check(t, os.Chown(dir, brokerUID, brokerGID))
	n.create(iggyOther)
	n.upload(iggyPartition, 1)
	n.upload(iggyOther, 1)
	n.describe(false)
	o := n.options(t, dir)
	if older {
		mustRun(t, o)
		// A copy of a disk loses the attribute, and a mount of 0.1.0 left no guard at all.
		check(t, inDir(o.Root, "runtime", backing.RemoveWipeGuard))
	}
	n.remove(n.key(iggyOther, 0, ".log"))
	n.remove(n.key(iggyOther, 0, ".index"))
	n.remove(bucket.ManifestKey(o.Prefix, n.name, n.logs[iggyOther].inc))
	delete(n.logs, iggyOther)
	n.create("streams/1/topics/0/partitions/0")
	n.upload(iggyPartition, 1)
	n.describe(false)
	o.Older = older
	return n, o, dir
}

// A broker that no guard has stopped creates a partition. The directory then looks as if it had
// only lost .tierfs, or were an older state.
func TestPartitionCreatedDuringRestore(t *testing.T) {
	for _, point := range []string{"begin:refuse:done", "plant", "journal:result:done"} {
		for _, older := range []bool{false, true} {
			dir := t.TempDir()
			o := options(open(t, dir), lost(t, 1, time.Hour))
			crashAt(t, o, point)
			createPartition(t, dir, "a-0")
			o.Older = older
			wantRefused(t, o, dir)
		}
	}
	t.Run("begun by 0.3.0", func(t *testing.T) {
		n, o, dir := iggyScenario(t, false)
		crashAt(t, o, "plant:done")
		placeholder := []byte(`{"id":"the restore is not finished","name":""}`)
		check(t, os.WriteFile(filepath.Join(dir, backing.StateDir, backing.VolumeFile), placeholder, 0o600))
		createPartition(t, dir, iggyPartition)
		wantRefused(t, o, dir)
		check(t, os.RemoveAll(filepath.Join(dir, "streams")))
		mustRun(t, o)
		n.wantAll(t, dir)
	})
}

// The new files belong to the broker in each state in which an older directory can be found.
func TestOlderOwner(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, dir string){
		"locked": func(*testing.T, string) {},
		"saved owner lost": func(t *testing.T, dir string) {
			check(t, os.Remove(filepath.Join(dir, backing.StateDir, backing.RootFile)))
		},
		"chown while unmounted": func(t *testing.T, dir string) {
			check(t, os.WriteFile(filepath.Join(dir, backing.StateDir, backing.RootFile), []byte(`{"mode":493,"uid":1,"gid":1}`), 0o600))
			check(t, os.Chown(dir, brokerUID, brokerGID))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, dir := lost(t, 1, time.Hour), t.TempDir()
			check(t, os.Chown(dir, brokerUID, brokerGID))
			o := options(open(t, dir), b)
			mustRun(t, o)
			check(t, backing.RestrictAccess(o.Root))
			change(t, dir)
			b.Next("a-0")
			o.Explicit, o.TakeOver, o.Older = true, true, true
			if got := mustRun(t, o); got.Partitions != 1 {
				t.Fatalf("%+v", got)
			}
			wantOwner(t, dir, "a-0", recoveryFile, watermarkFile)
		})
	}
}

// With Kubernetes' fsGroup, the directory belongs to root, and the broker writes as a member of
// its group.
func TestRestoreWithFSGroup(t *testing.T) {
	_, o, dir := iggyScenario(t, false)
	check(t, os.Chown(dir, 0, brokerGID), os.Chmod(dir, 0o775|fs.ModeSetgid))
	mustRun(t, o)
	eachVisible(t, dir, []string{"streams", "metadata", "runtime"}, func(path string, st *syscall.Stat_t) {
		if st.Gid != brokerGID || st.Mode&0o020 == 0 {
			t.Errorf("%s has the group %d and the mode %o", path, st.Gid, st.Mode)
		}
	})
}

// A locked directory that was emptied no longer shows who the broker is.
func TestEmptiedLockedDirectory(t *testing.T) {
	o := options(open(t, t.TempDir()), lost(t, 1, time.Hour))
	check(t, backing.RestrictAccess(o.Root))
	if got := mustRun(t, o); !strings.Contains(strings.Join(got.Notes, "\n"), "chown -R") {
		t.Errorf("the notes are %q", got.Notes)
	}
}
