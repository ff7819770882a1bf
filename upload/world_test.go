package upload

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload/evict"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Each test segment has perSegment records.
const perSegment = 10

// segmentSize is its size in bytes.
var segmentSize = func() int64 {
	log, _, _ := segmenttest.Kafka(0, 2, perSegment/2, 1000)
	return int64(len(log))
}()

// world is a backing directory with Kafka's files, a store, and the volume's Background. Everything
// runs in a synctest bubble, whose fake clock is a year behind the records of segmenttest.
type world struct {
	t     *testing.T
	path  string
	root  int
	store *sim.Store
	puts  *recorder
	v     *volume.Volume
	b     *Background
	logs  syncBuffer

	opt   Options
	tier  volume.Options
	stop  context.CancelFunc
	ended chan struct{}
	dirs  []int
}

// bubble runs a test with its own clock. Nothing is left running.
func bubble(t *testing.T, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(segmenttest.Epoch.Add(time.Hour)))
		w := &world{t: t, path: t.TempDir(), store: sim.New(sim.Options{})}
		w.puts = &recorder{Store: w.store}
		w.tier = volume.Options{Store: bucket.Plain(w.store), Prefix: "p", DeleteGrace: time.Hour, Log: bugtest.Fatal(nil)}
		w.opt = Options{
			Store:             bucket.Plain(w.puts),
			Features:          func() objstore.Features { return objstore.Features{EnforcesChecksum: true, ConditionalPut: true} },
			ConditionalWrites: true,
			Retention:         keepAll(),
			Disk:              func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 100}, nil },
		}
		w.write("meta.properties", []byte("node.id=1\n"))
		defer w.close()
		test(w)
	})
}

// keepAll uploads everything and evicts nothing.
func keepAll() evict.Retention {
	return evict.Retention{For: func(string) evict.Rule {
		return evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: evict.Unlimited}
	}}
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) write(name string, b []byte) {
	w.t.Helper()
	w.do(os.WriteFile(filepath.Join(w.path, name), b, 0o644))
}

// checkpoint writes both of Kafka's checkpoints: nothing below the offset is needed.
func (w *world) checkpoint(offsets map[string]uint64) {
	w.t.Helper()
	w.writeOffsets("recovery-point-offset-checkpoint", offsets)
	w.commit(offsets)
}

// commit writes only the high watermarks.
func (w *world) commit(offsets map[string]uint64) {
	w.t.Helper()
	w.writeOffsets("replication-offset-checkpoint", offsets)
}

func (w *world) writeOffsets(file string, offsets map[string]uint64) {
	w.t.Helper()
	var lines []string
	for partition, offset := range offsets {
		dash := strings.LastIndexByte(partition, '-')
		lines = append(lines, fmt.Sprintf("%s %s %d\n", partition[:dash], partition[dash+1:], offset))
	}
	w.write(file+".tmp", fmt.Appendf(nil, "0\n%d\n%s", len(lines), strings.Join(lines, "")))
	w.do(os.Rename(filepath.Join(w.path, file+".tmp"), filepath.Join(w.path, file))) // a reader must never find it empty
}

// fill creates a partition with sealed segments and an empty active segment, before the volume is
// opened. It returns the base offsets of the sealed segments.
func (w *world) fill(dir string, sealed int) []uint64 {
	w.t.Helper()
	w.do(os.Mkdir(filepath.Join(w.path, dir), 0o755))
	starts := make([]uint64, sealed)
	for i := range sealed {
		starts[i] = uint64(i * perSegment)
		log, index, _ := segmenttest.Kafka(starts[i], 2, perSegment/2, 1000)
		w.write(logName(dir, starts[i]), log)
		w.write(strings.TrimSuffix(logName(dir, starts[i]), ".log")+".index", index)
	}
	w.write(logName(dir, uint64(sealed*perSegment)), nil)
	return starts
}

func logName(dir string, start uint64) string { return fmt.Sprintf("%s/%020d.log", dir, start) }

// open opens the volume and runs the background.
func (w *world) open() {
	w.t.Helper()
	w.openVolume()
	w.run()
}

// commitAll gives each directory a high watermark above all its records, present or future.
func (w *world) commitAll() {
	w.t.Helper()
	entries, err := os.ReadDir(w.path)
	w.do(err)
	kafka, err := layout.Find(layout.Kafka, 0)
	w.do(err)

	offsets := map[string]uint64{}
	for _, e := range entries {
		if p, _ := kafka.Classify(e.Name()); p.Topic != "" {
			offsets[p.Topic+"-"+p.Number] = 1 << 40
		}
	}
	if len(offsets) > 0 {
		w.commit(offsets)
	}
}

// openVolume commits all records, unless the test has written the high watermarks itself.
func (w *world) openVolume() {
	w.t.Helper()
	if _, err := os.Stat(filepath.Join(w.path, "replication-offset-checkpoint")); err != nil {
		w.commitAll()
	}

	var err error
	w.root, err = unix.Open(w.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	w.tier.Root = w.root
	w.v, err = volume.Open(w.t.Context(), w.tier)
	w.do(err)
}

func (w *world) run() {
	w.opt.Volume = w.v
	w.opt.Log = alert.Watch(slog.New(slog.NewTextHandler(&w.logs, nil)))
	w.b = New(complete(w.opt))
	ctx, cancel := context.WithCancel(context.Background())
	w.stop, w.ended = cancel, make(chan struct{})
	go func() {
		defer close(w.ended)
		_ = w.b.Run(ctx)
	}()
}

// notEvictable counts the segments that stay local for a reason, and checks that the status has their bytes.
func (w *world) notEvictable(why layout.Reason) int64 {
	w.t.Helper()
	var sum evict.Amount
	for _, p := range w.v.Table.Partitions() {
		for _, s := range w.b.Evictor.Segments(p) {
			if s.Why == why {
				sum.Add(s.Usage.Allocated)
			}
		}
	}
	if got := w.b.Status().NotEvictableBytes[string(why)]; got != sum.Bytes {
		w.t.Errorf("%s: the status has %d bytes, want %d", why, got, sum.Bytes)
	}
	return sum.Segments
}

func (w *world) halt() {
	if w.stop != nil {
		w.stop()
		<-w.ended
		w.stop = nil
	}
}

func (w *world) close() {
	w.halt()
	if w.v != nil {
		_ = w.v.Close()
		for _, fd := range append(w.dirs, w.root) {
			_ = unix.Close(fd)
		}
		w.v, w.dirs = nil, nil
	}
}

// after lets time pass, and waits until every loop waits again.
func (w *world) after(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) dir(path string) volume.Dir {
	w.t.Helper()
	fd, err := unix.Openat(w.root, path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	w.dirs = append(w.dirs, fd)
	h, err := linux.HandleAt(fd, "")
	w.do(err)
	return volume.Dir{FD: fd, Handle: h}
}

func (w *world) partition(path string) *volume.Partition {
	w.t.Helper()
	p, ok := w.v.Table.PartitionOf(path)
	if !ok {
		w.t.Fatalf("no partition %s", path)
	}
	return p
}

// states are the states of a partition's segments in order, one letter each:
// l(ocal), u(ploaded), r(emote), q(uarantined).
func (w *world) states(path string) string {
	w.t.Helper()
	out := ""
	for _, s := range w.partition(path).Segments() {
		out += s.State.String()[:1]
	}
	return out
}

func (w *world) want(path, states string) {
	w.t.Helper()
	if got := w.states(path); got != states {
		w.t.Fatalf("%s at %v: segments are %s, want %s\n%s", path, time.Now(), got, states, w.logs.String())
	}
}

// create makes a file through the volume, as the broker does, and leaves it open.
func (w *world) create(dir, name string, b []byte) *openFile {
	w.t.Helper()
	fd, e, err := w.v.Namespace.Create(w.dir(dir), name, unix.O_RDWR, 0o644)
	w.do(err)
	e.File.Opened(true)
	f := &openFile{w, fd, e.File}
	f.write(0, b)
	return f
}

// edit opens a file through the volume.
func (w *world) edit(dir, name string) *openFile {
	w.t.Helper()
	d := w.dir(dir)
	e, err := w.v.Namespace.Lookup(d, name)
	w.do(err)
	fd, err := unix.Openat(d.FD, name, unix.O_RDWR|unix.O_CLOEXEC, 0)
	w.do(err)
	e.File.Opened(true)
	return &openFile{w, fd, e.File}
}

// deleteSegment removes a segment's log file as Kafka does: it renames the file, and then unlinks it.
func (w *world) deleteSegment(dir string, start uint64) {
	w.t.Helper()
	d := w.dir(dir)
	name := filepath.Base(logName(dir, start))
	w.do(w.v.Namespace.Rename(d, name, d, name+".deleted", 0))
	w.do(w.v.Namespace.Unlink(d, name+".deleted"))
}

type openFile struct {
	w    *world
	fd   int
	file *volume.File
}

func (f *openFile) write(off int64, b []byte) {
	f.w.t.Helper()
	if len(b) == 0 {
		return
	}
	done, err := f.file.Mutate(f.w.t.Context(), volume.Mutation{Kind: volume.Write})
	f.w.do(err)
	_, err = unix.Pwrite(f.fd, b, off)
	done()
	f.w.do(err)
}

func (f *openFile) sync() { f.file.Synced() }

func (f *openFile) close() {
	_ = unix.Close(f.fd)
	f.file.Closed(true)
	f.file.Release()
}

// recorder keeps what was put, in order, with the options.
type recorder struct {
	objstore.Store
	mu   sync.Mutex
	keys []string
	opts map[string]objstore.PutOptions
	at   []time.Time
}

func (r *recorder) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	r.mu.Lock()
	r.keys = append(r.keys, key)
	r.at = append(r.at, time.Now())
	if r.opts == nil {
		r.opts = map[string]objstore.PutOptions{}
	}
	r.opts[key] = opts
	r.mu.Unlock()
	return r.Store.Put(ctx, key, body, opts)
}

func (r *recorder) all() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.keys)
}

// times returns the times of all PUTs.
func (r *recorder) times() []time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.at)
}

// logs returns the partition directory and base offset of each segment that was put.
func (r *recorder) logs() []string {
	var out []string
	for _, k := range r.all() {
		if strings.HasSuffix(k, ".log") {
			out = append(out, short(k))
		}
	}
	return out
}

// short turns p/VOLUME/t-0/INCARNATION/START-UPLOAD.log into t-0/START.
func short(key string) string {
	parts := strings.Split(key, "/")
	if len(parts) != 5 {
		return key
	}
	return parts[2] + "/" + strings.TrimLeft(parts[4][:19], "0") + parts[4][19:20]
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// stayed is a Result's reasons with their numbers of segments.
func stayed(r evict.Result) map[layout.Reason]int64 {
	out := map[layout.Reason]int64{}
	for why, a := range r.Stayed {
		out[why] = a.Segments
	}
	return out
}
