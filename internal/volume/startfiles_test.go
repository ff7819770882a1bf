package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// uploadedInTransaction uploads the first segment, in which a transaction has begun that is still open.
func uploadedInTransaction(w *world) {
	w.setSnapshot(len(w.starts)-1, 0)
	w.do(w.upload("t-0", 0))
}

func remoteInTransaction(w *world) {
	uploadedInTransaction(w)
	w.do(w.evict("t-0", 0))
}

// startFiles lists the start files of the partition.
func (w *world) startFiles() []string {
	return slices.DeleteFunc(w.listBacking("t-0"), func(name string) bool { return !strings.HasPrefix(name, backing.StartPrefix) })
}

// readsAtStartup reads the header that Kafka looks up for the open transaction.
func (w *world) readsAtStartup() error { return w.readAt(0, 0, 61) }

// withCache gives the volume a chunk cache, and a short timeout for an unreachable store.
func withCache(w *world) {
	dir, err := unix.Open(w.t.TempDir(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	cache, err := chunkcache.New(chunkcache.Options{Dir: dir, Store: w.store})
	w.do(err)
	w.t.Cleanup(func() { _ = cache.Close(); _ = unix.Close(dir) })
	w.tune = func(o *Options) {
		o.Cache, o.FetchTimeout, o.BusyTimeout = cache, 50*time.Millisecond, 10*time.Millisecond
	}
}

// TestStartupNeedsNoStore checks that the ranges of an evicted segment that Kafka reads at startup
// are served from the disk, also after a restart. A start file that is damaged or belongs to
// another upload is not used.
func TestStartupNeedsNoStore(t *testing.T) { bubble(t, testStartupNeedsNoStore) }

func testStartupNeedsNoStore(t *testing.T) {
	w := newWorld(t, 3)
	withCache(w)
	w.reopen()
	remoteInTransaction(w)
	w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
	for _, when := range []string{"after the eviction", "after a restart"} {
		if err := w.readsAtStartup(); err != nil {
			t.Errorf("%s: %v", when, err)
		}
		w.reopen()
	}
	file := filepath.Join(w.path, "t-0", w.startFiles()[0])
	whole, err := os.ReadFile(file)
	w.do(err)
	for at, what := range map[int]string{bytes.Index(whole, w.logs[0][:61]): "a damaged copy", 32: "one of another upload", 60: "a damaged table"} {
		w.reopen()
		wrong := bytes.Clone(whole)
		wrong[at]++
		w.do(os.WriteFile(file, wrong, 0o644))
		if err := w.readsAtStartup(); !errors.Is(err, coldread.ErrUnavailable) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestCrashWithAStartFile checks that the segment is intact after a kill at any step of an
// eviction. After the next mount, the segment has a start file exactly if it is evicted.
func TestCrashWithAStartFile(t *testing.T) {
	var steps []string
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 3)
		uploadedInTransaction(w)
		w.step = func(s string) { steps = append(steps, s) }
		w.do(w.evict("t-0", 0))
	})
	if !slices.Contains(steps, "evict:start") {
		t.Fatal("no start file is written")
	}
	for i := range steps {
		runInBubble(t, fmt.Sprintf("%d %s", i, steps[i]), func(t *testing.T) {
			w := newWorld(t, 3)
			uploadedInTransaction(w)
			w.crashAt(i, func() { _ = w.evict("t-0", 0) })
			w.reopen()
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
			if remote, has := w.segment("t-0", 0).State == Remote, len(w.startFiles()) == 1; remote != has {
				t.Errorf("remote: %v, start file: %v", remote, has)
			}
		})
	}
}

// TestStartFileGoesWithItsSegment checks that a start file is removed when its segment is
// rehydrated or deleted, and that a partition without segments can be removed.
func TestStartFileGoesWithItsSegment(t *testing.T) { bubble(t, testStartFileGoesWithItsSegment) }

func testStartFileGoesWithItsSegment(t *testing.T) {
	w := newWorld(t, 3)
	remoteInTransaction(w)
	if got := w.startFiles(); len(got) != 1 {
		t.Fatal(got)
	}
	d := w.dir("t-0")
	if _, err := w.v.Namespace.Lookup(d, w.startFiles()[0]); !isNotExist(err) {
		t.Errorf("it is seen through the mount: %v", err)
	}
	w.do(w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", 0).File))
	if got := w.startFiles(); len(got) != 0 {
		t.Errorf("after the segment came back: %v", got)
	}
	w.do(w.evict("t-0", 0))
	w.do(w.v.Namespace.Unlink(d, name(0)))
	if got := w.startFiles(); len(got) != 0 {
		t.Errorf("after the segment was deleted: %v", got)
	}
}

// TestWithoutAnIndexNothingIsEvicted checks that a segment stays local if its start file would not
// be enough for Kafka's startup.
func TestWithoutAnIndexNothingIsEvicted(t *testing.T) { bubble(t, testWithoutAnIndexNothingIsEvicted) }

func testWithoutAnIndexNothingIsEvicted(t *testing.T) {
	w := newWorld(t, 3)
	uploadedInTransaction(w)
	index := filepath.Join(w.path, "t-0", segment.FormatBaseOffset(0)+".index")
	whole, err := os.ReadFile(index)
	w.do(err)
	w.do(os.Remove(index))
	w.wantRefused(w.evict("t-0", 0), status.ReasonStartFile)
	w.do(os.WriteFile(index, whole, 0o644))
	w.do(w.evict("t-0", 0))
}

// TestStartFileFollowsARename guards that a segment which an operator moves into another directory and
// back still has its start file, also after a crash at any step of the rename.
func TestStartFileFollowsARename(t *testing.T) {
	const aside = "aside"
	prepare := func(t *testing.T) *world {
		w := newWorld(t, 3)
		withCache(w)
		remoteInTransaction(w)
		w.mkdir(aside)
		return w
	}
	move := func(w *world, from, to string) error {
		return w.v.Namespace.Rename(w.dir(from), name(0), w.dir(to), name(0), 0)
	}
	steps := 0
	bubble(t, func(t *testing.T) {
		w := prepare(t)
		w.step = func(string) { steps++ }
		w.do(move(w, "t-0", aside))
		if got := w.startFiles(); len(got) != 0 {
			t.Errorf("left behind: %v", got)
		}
	})
	for i := range steps {
		runInBubble(t, fmt.Sprint(i), func(t *testing.T) {
			w := prepare(t)
			w.crashAt(i, func() { _ = move(w, "t-0", aside) })
			w.reopen()
			if err := move(w, aside, "t-0"); !isNotExist(err) {
				w.do(err)
			}
			w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
			w.do(w.readsAtStartup())
		})
	}
}
