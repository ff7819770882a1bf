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

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

// world is a test fixture with a backing directory as a broker left it, a store, and the volume.
type world struct {
	t     *testing.T
	path  string
	root  int
	store *sim.Store
	v     *Volume
	// step is also called by the volume's background work, which must end before step is changed.
	step          func(string)
	gracePeriod   time.Duration
	takeOwnership bool
	tune          func(*Options) // adjusts the options with which the volume is opened
	group         string         // the sharing group; "" if the volume does not share
	claimsExpire  bool           // upload claims expire immediately

	starts []uint64
	logs   map[uint64][]byte
}

// buildWorld is the common part of newWorld and newRealTimeWorld.
func buildWorld(t *testing.T, segments int) *world {
	t.Helper()
	w := &world{t: t, path: t.TempDir(), store: sim.New(sim.Options{}), logs: map[uint64][]byte{}, root: -1}
	w.mkdir("t-0")
	w.write("meta.properties", []byte("node.id=1\n"))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n1\nt 0 1000000\n"))
	}
	next := uint64(0)
	for range segments {
		w.addSegment("t-0", &next)
	}
	w.open()
	t.Cleanup(w.close)
	return w
}

func (w *world) addSegment(dir string, next *uint64) {
	start := *next
	log, index, end := segmenttest.Kafka(start, 8, 5, 200)
	w.starts = append(w.starts, start)
	w.logs[start] = log
	w.write(fmt.Sprintf("%s/%020d.log", dir, start), log)
	w.write(fmt.Sprintf("%s/%020d.index", dir, start), index)
	*next = end
}

func (w *world) mkdir(name string) {
	w.t.Helper()
	w.do(os.Mkdir(filepath.Join(w.path, name), 0o755))
}

func (w *world) write(name string, b []byte) {
	w.t.Helper()
	w.do(os.WriteFile(filepath.Join(w.path, name), b, 0o644))
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) open() {
	w.t.Helper()
	w.do(w.tryOpen())
}

func (w *world) tryOpen() (err error) {
	if w.root < 0 {
		w.root, err = unix.Open(w.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		w.do(err)
	}
	opt := Options{
		Root: w.root, Store: bucket.Plain(w.store), Prefix: "p", DeleteGrace: w.gracePeriod, TakeOwnership: w.takeOwnership,
		WriteFile: w.writeFile,
		Step: func(name string) {
			if w.step != nil {
				w.step(name)
			}
		},
	}
	if w.group != "" {
		opt.Share = membership.Sharing{Group: w.group, Prefix: "p", Wait: elapsed}
		if w.claimsExpire {
			opt.Share.ClaimFor = elapsed
		}
	}
	opt.Log = bugtest.Fatal(opt.Log)
	if w.tune != nil {
		w.tune(&opt)
	}
	w.v, err = Open(w.t.Context(), opt)
	return err
}

func (w *world) close() {
	if w.v != nil {
		_ = w.v.Close()
		w.v = nil
	}
	if w.root >= 0 {
		_ = unix.Close(w.root)
		w.root = -1
	}
}

func (w *world) reopen() {
	w.t.Helper()
	w.close()
	w.step = nil
	w.open()
}

func (w *world) dir(path string) Dir {
	w.t.Helper()
	fd, err := unix.Openat(w.root, path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	w.t.Cleanup(func() { _ = unix.Close(fd) })
	h, err := linux.HandleAt(fd, "")
	w.do(err)
	return Dir{FD: fd, Handle: h}
}

func (w *world) partition(path string) *Partition {
	w.t.Helper()
	p, ok := w.v.Table.PartitionOf(path)
	if !ok {
		w.t.Fatalf("no partition %s", path)
	}
	return p
}

func (w *world) segment(path string, start uint64) Segment {
	w.t.Helper()
	for _, s := range w.partition(path).Segments() {
		if s.Start == start {
			return s
		}
	}
	w.t.Fatalf("no segment %d in %s", start, path)
	return Segment{}
}

// upload uploads one segment as the uploader does.
func (w *world) upload(path string, start uint64) error {
	w.t.Helper()
	return w.uploadSegment(w.partition(path), w.segment(path, start))
}

func (w *world) uploadSegment(p *Partition, s Segment) error {
	u, err := w.prepare(p, s)
	if err != nil {
		return err
	}
	defer u.Close()
	for _, o := range u.Objects {
		if _, err := w.store.Put(w.t.Context(), o.Key, o.Body, objstore.PutOptions{IfAbsent: true, Metadata: o.Metadata}); err != nil {
			return errors.Join(err, u.Abort())
		}
	}
	return u.Commit()
}

func (w *world) evict(path string, start uint64) error {
	w.t.Helper()
	return w.v.Transfers.Evict(w.t.Context(), w.partition(path), w.segment(path, start))
}

// remote uploads and evicts a segment.
func (w *world) remote(start uint64) {
	w.t.Helper()
	w.do(w.upload("t-0", start))
	w.do(w.evict("t-0", start))
}

// content reads a whole file as the broker would.
func (w *world) content(d Dir, name string) ([]byte, error) {
	e, err := w.v.Namespace.Lookup(d, name)
	if err != nil {
		return nil, err
	}
	defer e.File.Release()
	b, err := w.bytesOf(e.File)
	if err == nil && int64(len(b)) != e.Stat.Size {
		err = fmt.Errorf("%s: size %d, but %d bytes", name, e.Stat.Size, len(b))
	}
	return b, err
}

func (w *world) bytesOf(f *File) ([]byte, error) {
	src := f.ReadLocation()
	defer src.Release()
	if src.err != nil {
		return nil, src.err
	}
	if !src.Local() {
		key, err := w.v.registry.Key(src.rec, ".log")
		if err != nil {
			return nil, err
		}
		b, ok := w.store.Bytes(key)
		// tests skip the grace period that would let such a read finish
		if rec, _ := f.Record(); !ok && rec != src.rec {
			return w.bytesOf(f)
		}
		if !ok {
			return nil, fmt.Errorf("object %s is missing", key)
		}
		return b, nil
	}
	fd, err := f.open(unix.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, err
	}
	b := make([]byte, st.Size)
	_, err = linux.Reader(fd).ReadAt(b, 0)
	return b, err
}

func (w *world) wantContent(d Dir, name string, want []byte) {
	w.t.Helper()
	b, err := w.content(d, name)
	if err != nil {
		w.t.Fatalf("%s: %v", name, err)
	}
	if !bytes.Equal(b, want) {
		w.t.Fatalf("%s: %d bytes differ from the %d expected", name, len(b), len(want))
	}
}

func (w *world) wantState(path string, start uint64, want State) {
	w.t.Helper()
	if got := w.segment(path, start).State; got != want {
		w.t.Fatalf("segment %d is %v, want %v", start, got, want)
	}
}

func (w *world) wantRefused(err error, want layout.Reason) {
	w.t.Helper()
	var r *Refused
	if !errors.As(err, &r) || r.Reason != want {
		w.t.Fatalf("got %v, want a refusal: %s", err, want)
	}
}

// listBacking lists a backing directory, including hidden names.
func (w *world) listBacking(path string) []string {
	w.t.Helper()
	entries, err := os.ReadDir(filepath.Join(w.path, path))
	w.do(err)
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// delete removes a segment as Kafka does.
func (w *world) delete(d Dir, name string) error {
	if err := w.v.Namespace.Rename(d, name, d, name+history.DeletedSuffix, 0); err != nil {
		return err
	}
	return w.v.Namespace.Unlink(d, name+history.DeletedSuffix)
}

// unlinkInSwap removes a name as Kafka does when its startup completes a swap: without a rename. The
// other brokers remove all segments with these steps.
func (w *world) unlinkInSwap(d Dir, name string) error {
	return w.duringSwap(d, func() error { return w.v.Namespace.Unlink(d, name) })
}

// renameInSwap renames a segment over another one. Outside of a swap, Kafka's layout refuses that if both have objects.
func (w *world) renameInSwap(d Dir, from, to string) error {
	return w.duringSwap(d, func() error { return w.v.Namespace.Rename(d, from, d, to, 0) })
}

func (w *world) duringSwap(d Dir, run func() error) error {
	const swap = "00000000099999999999.log.swap"
	if p := w.v.Table.loadedPartition(d.Handle); p != nil {
		w.v.compaction.noteCleanerFile(p, swap)
		defer w.v.compaction.forgetSwap(d, swap)
	}
	return run()
}

// empty unlinks all files that the broker sees in a directory.
func (w *world) empty(path string) {
	w.t.Helper()
	d := w.dir(path)
	for _, n := range w.listBacking(path) {
		if vis, ok := backing.Visible(n); ok {
			w.do(w.unlinkInSwap(d, vis))
		}
	}
}

// collectAll ends every grace period and garbage-collects all that it can.
func (w *world) collectAll() {
	w.t.Helper()
	w.do(w.collectDue())
}

func (w *world) collectDue() error {
	due, _ := w.v.Deletions.Due(time.Now().Add(24*time.Hour), 1000)
	_, err := w.v.Collector.Collect(w.t.Context(), due)
	return err
}

// link creates a hard link within the partition.
func (w *world) link(from, to string) error {
	d := w.dir("t-0")
	e, err := w.v.Namespace.Lookup(d, from)
	if err != nil {
		return err
	}
	defer e.File.Release()
	l, err := w.v.Namespace.Link(e.File, d, to)
	if err == nil {
		l.File.Release()
	}
	return err
}

// logObjects returns the keys of the segments in the store.
func (w *world) logObjects() []string {
	var out []string
	for _, k := range w.store.Keys() {
		if strings.HasSuffix(k, ".log") {
			out = append(out, k)
		}
	}
	slices.Sort(out)
	return out
}

// liveObjects returns the keys that the markers of segments and other files refer to.
func (w *world) liveObjects() []string {
	var out []string
	w.v.Table.mu.RLock()
	files := make([]*File, 0)
	for f := range w.v.Table.files.All() {
		files = append(files, f)
	}
	w.v.Table.mu.RUnlock()
	for _, f := range files {
		if rec, ok := f.Record(); ok {
			key, err := w.v.registry.Key(rec, ".log")
			w.do(err)
			out = append(out, key)
		}
	}
	slices.Sort(out)
	return out
}

// mutate changes a file's data as fs does.
func (w *world) mutate(d Dir, name string, m Mutation, change func(fd int) error) error {
	e, err := w.v.Namespace.Lookup(d, name)
	if err != nil {
		return err
	}
	defer e.File.Release()
	fd, err := e.File.open(unix.O_RDWR)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	e.File.Opened(true)
	defer e.File.Closed(true)
	done, err := e.File.Mutate(context.Background(), m)
	if err != nil {
		return err
	}
	defer done()
	return change(fd)
}

func overwrite(at int64, b []byte) func(int) error {
	return func(fd int) error {
		_, err := unix.Pwrite(fd, b, at)
		return err
	}
}

func truncate(size int64) func(int) error {
	return func(fd int) error { return unix.Ftruncate(fd, size) }
}

func isNotExist(err error) bool { return errors.Is(err, os.ErrNotExist) }
