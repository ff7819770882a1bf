//go:build system

package crash

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// gracePeriod is how long an object outlives its segment.
const gracePeriod = "100 ms"

// volume is a backing directory with its store, daemon, load and ledger. It is reused across many
// kills.
type volume struct {
	t      *testing.T
	ctx    context.Context
	daemon *daemon.Daemon
	ledger *ledger
	store  rig.Store
	orders string     // the file with the daemon's crash-point instructions
	root   *os.File   // the backing directory, opened before the mount covers it
	verb   string     // of the orders that kill: crash or die
	writes string     // mode
	random *rand.Rand // provides the seeds of the load
	load   *load
	death  *death // the last one that was expected

	orderMu  sync.Mutex // guards the orders
	standing []string   // orders that are added to all others
	spent    bool       // set once the daemon has died; new orders are ignored

	made       atomic.Int64 // partitions
	checkpoint sync.Mutex   // guards the broker's checkpoints
	offsets    map[string]uint64
}

// newVolume creates a volume without mounting it. The backing directory is in disk, or next to the
// other files if disk is empty.
func newVolume(t *testing.T, disk, verb, writes string) *volume {
	t.Helper()
	bucket := filepath.Join(t.TempDir(), "bucket")
	if err := os.Mkdir(bucket, 0o755); err != nil {
		t.Fatal(err)
	}
	return newVolumeWithStore(t, rig.FS(bucket), disk, verb, writes)
}

func newVolumeWithStore(t *testing.T, store rig.Store, disk, verb, writes string) *volume {
	t.Helper()
	dir := t.TempDir()
	v := &volume{t: t, ctx: t.Context(), ledger: newLedger(), orders: filepath.Join(dir, "orders"), offsets: map[string]uint64{}, verb: verb, writes: writes}
	backingDir := filepath.Join(cmp.Or(disk, dir), "data")
	v.must(os.Mkdir(backingDir, 0o755))
	v.store = store
	v.random = seedtest.Rand(t)
	var err error
	v.root, err = os.Open(backingDir)
	v.must(err)
	v.daemon, err = daemon.New(daemon.Options{
		Binary: tierfs, Dir: filepath.Join(dir, "tierfs"), BackingDir: backingDir,
		Mount:    fmt.Sprintf("layout = \"kafka\"\nwrites = %q", writes),
		Settings: v.store.Settings + fmt.Sprintf("[retention]\ndelete_grace = %q\ndefault_local_retention_age = \"36500 d\"\n[upload]\nloop_backoff_max = \"100 ms\"\n", gracePeriod),
		Env:      append([]string{"TIERFS_CRASHPOINTS=" + v.orders, "GOGC=400"}, store.Env...), // the daemons are short-lived
	})
	v.must(err)
	t.Cleanup(v.close)
	return v
}

func (v *volume) close() {
	v.stopLoad()
	v.order()
	if err := errors.Join(v.daemon.Close(), v.root.Close()); err != nil {
		v.t.Error(err)
	}
	if v.t.Failed() {
		v.t.Logf("tierfs:\n%s", v.daemon.Log().Tail(60))
	}
}

func (v *volume) must(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

// backingPath returns the path of a backing file.
func (v *volume) backingPath(path string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", v.root.Fd(), path)
}

// order replaces the orders of the daemon. After a death, only the standing orders are written.
func (v *volume) order(lines ...string) {
	v.orderMu.Lock()
	defer v.orderMu.Unlock()
	if v.spent {
		lines = nil
	}
	v.must(v.writeOrders(slices.Concat(lines, v.standing)))
}

// writeOrders is called with the lock held.
func (v *volume) writeOrders(lines []string) error {
	text := ""
	if len(lines) > 0 {
		text = strings.Join(lines, "\n") + "\n"
	}
	return errors.Join(os.WriteFile(v.orders+".new", []byte(text), 0o600), os.Rename(v.orders+".new", v.orders))
}

// died waits for the end of the daemon at a point.
func (v *volume) died(p *child.Process, from int, point string) error {
	select {
	case <-p.Done():
	case <-time.After(wait.Timeout()):
		return errors.Join(fmt.Errorf("%s was not reached; the daemon's last lines:\n%s", point, v.daemon.Log().Tail(20)), v.daemon.Kill())
	}
	if output := v.daemon.Log().Text()[from:]; !strings.Contains(output, "crashing at "+point+"\n") {
		return fmt.Errorf("the daemon did not end at %s but by %v; its last lines:\n%s", point, p.Err(), v.daemon.Log().Tail(20))
	}
	return nil
}

// eventually polls until done returns true. A file that does not exist yet is no error.
func (v *volume) eventually(what string, done func() (bool, error)) error {
	err := wait.Until(v.ctx, func() (bool, error) {
		ok, err := done()
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return ok, err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func (v *volume) isRemote(path string) bool { return exists(v.backingPath(markerOf(path) + ".remote")) }

func (v *volume) isUploaded(path string) bool {
	return exists(v.backingPath(markerOf(path) + ".uploaded"))
}

// markerOf is what a segment's marker is called, without its suffix.
func markerOf(path string) string {
	if base, ok := strings.CutSuffix(path, ".log"); ok {
		return base
	}
	return path
}

// found reads what the broker sees, of the wanted paths.
func (v *volume) found(of func(path string) bool) (map[string][]byte, error) {
	found := map[string][]byte{}
	root := v.daemon.Mountpoint()
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(root, path)
		switch {
		case err != nil || rel == ".":
			return err
		case !of(rel) && e.IsDir():
			return fs.SkipDir
		case !of(rel):
			return nil
		case e.IsDir():
			found[rel+"/"] = nil
			return nil
		}
		found[rel], err = os.ReadFile(path)
		return err
	})
	return found, err
}

// compareAll compares all files that the broker sees with the ledger.
func (v *volume) compareAll(when string) {
	v.t.Helper()
	v.compareUnder(when, "")
}

// compareUnder is like compareAll, but only for paths with one of the prefixes.
func (v *volume) compareUnder(when string, prefixes ...string) {
	v.t.Helper()
	of := func(path string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(path, p) })
	}
	found, err := v.found(of)
	v.must(err)
	if wrong := v.ledger.resolve(found, of); len(wrong) > 0 {
		v.t.Fatalf("%s:\n%s", when, strings.Join(wrong, "\n"))
	}
}

// check runs `tierfs check`.
func (v *volume) check(when string) {
	v.t.Helper()
	r, err := v.daemon.Run(v.ctx, "check", "--config", v.daemon.Config(), v.daemon.Mountpoint())
	v.must(err)
	if r.Code != 0 {
		v.t.Fatalf("%s tierfs check says, with status %d:\n%s%s", when, r.Code, r.Stdout, r.Stderr)
	}
}

// checkLeft runs `tierfs check` on the state that an unmount has left in the backing directory.
// There is none if nothing was uploaded.
func (v *volume) checkLeft(when string) {
	v.t.Helper()
	if exists(v.backingPath(".tierfs")) {
		v.check(when)
	}
}

// explainedByDeath reports whether the mount's death explains err. A request that was in progress fails with
// EIO, which is accepted only if the daemon is dead. A takeover explains no error.
func (v *volume) explainedByDeath(err error) bool {
	switch {
	case v.verb == die:
		return false
	case errors.Is(err, unix.ENOTCONN), errors.Is(err, unix.ECONNABORTED):
		return true
	case !errors.Is(err, unix.EIO):
		return false
	}
	select {
	case <-v.daemon.Process().Done():
		return true
	case <-time.After(wait.Timeout()):
		return false
	}
}

// same fails unless a file reads as it was acknowledged.
func (v *volume) same(path string) error {
	wanted, _ := v.ledger.of(path)
	have, err := os.ReadFile(v.at(path))
	if err == nil && !bytes.Equal(have, wanted) {
		err = fmt.Errorf("%s has %d bytes, acknowledged were %d; they differ at %d", path, len(have), len(wanted), differ(have, wanted))
	}
	return err
}
