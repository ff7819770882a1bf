package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/marker"
)

const stressFiles = 4 // segments that change, in addition to the active one

// TestStress runs many concurrent workers on a few segments. There are readers, uploads, evictions,
// rehydrations, examinations, repairs, garbage collections and listings. A program writes, truncates,
// punches, renames, links, unlinks and recreates the files, and keeps descriptors open throughout.
// The files are compared with a model of each segment and inode, and the objects with the data that
// they should have.
func TestStress(t *testing.T) {
	s, seed := newStress(t), seedtest.Seed(t)
	length := 2 * time.Second
	if soak() {
		length = time.Minute
	}
	begin := time.Now()
	over := func() bool {
		late := time.Since(begin) - length
		return t.Failed() || (late > 0 && s.rare() == "") || late > wait.Timeout()
	}
	var all sync.WaitGroup
	for i, hand := range []func(*rand.Rand) error{
		s.change, s.change, s.read, s.read, s.useOpenFile, s.upload, s.upload, s.evict, s.rehydrate, s.examine, s.repair,
		s.collectGarbage, s.list,
	} {
		all.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			for !over() {
				if err := hand(random); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	s.done.Range(func(what, n any) bool {
		t.Logf("%s: %d", what, n.(*atomic.Int64).Load())
		return true
	})
	s.closeOpenFiles()
	s.checkModels()
	s.w.reopen()
	s.d = s.w.dir("t-0")
	s.checkModels()
	if what := s.rare(); what != "" {
		t.Errorf("hardly any %s", what)
	}
}

// rare returns an operation that has not run often enough for the test to be meaningful, or "".
func (s *stress) rare() string {
	for _, key := range []string{"change", "upload", "evict", "rehydrate", "examine", "repair", "collect", "read of a handle"} {
		if n, ok := s.done.Load(key); !ok || n.(*atomic.Int64).Load() < 5 {
			return key
		}
	}
	return ""
}

// model is the expected state of one file. Its lock stands in for the kernel's inode and directory
// locks.
type model struct {
	sync.RWMutex
	start uint64
	name  string // the current name; empty if unlinked
	turn  int
	*inode
}

// inode is the content behind a model's name. Replacing the file creates a new inode.
type inode struct{ bytes []byte }

type stress struct {
	w     *world
	d     Dir
	files []*model
	done  sync.Map // of *atomic.Int64

	openFilesMu sync.Mutex // guards openFiles
	openFiles   []openFile
}

func newStress(t *testing.T) *stress {
	w := newRealTimeWorld(t, stressFiles+1, "the workers must run in parallel for a real duration")
	s := &stress{w: w, d: w.dir("t-0")}
	for _, start := range w.starts[:stressFiles] {
		s.files = append(s.files, &model{start: start, name: name(start), inode: &inode{w.logs[start]}})
	}
	return s
}

// count counts a successful operation, and ignores errors that only refuse the operation for now.
func (s *stress) count(what string, err error) error {
	if err != nil {
		if isConcurrentChange(err) {
			return nil
		}
		return fmt.Errorf("%s: %w", what, err)
	}
	n, _ := s.done.LoadOrStore(what, new(atomic.Int64))
	n.(*atomic.Int64).Add(1)
	return nil
}

func (s *stress) pick(r *rand.Rand) *model { return s.files[r.IntN(len(s.files))] }

// segment picks a random segment that is in one of the given states.
func (s *stress) segment(r *rand.Rand, in ...State) (*Partition, Segment, bool) {
	p, ok := s.w.v.Table.PartitionOf("t-0")
	if !ok {
		return nil, Segment{}, false
	}
	segs := slices.DeleteFunc(p.Segments(), func(seg Segment) bool { return seg.Active || !slices.Contains(in, seg.State) })
	if len(segs) == 0 {
		runtime.Gosched()
		return nil, Segment{}, false
	}
	return p, segs[r.IntN(len(segs))], true
}

func (s *stress) upload(r *rand.Rand) error {
	p, seg, ok := s.segment(r, Local)
	if !ok {
		return nil
	}
	u, err := s.w.v.Transfers.Prepare(context.Background(), p, seg)
	if isNotExist(err) { // a sidecar file was removed
		return nil
	}
	if err != nil {
		return s.count("prepare", s.gone(seg.File, err))
	}
	defer u.Close()
	for _, o := range u.Objects {
		if _, err := s.w.store.Put(context.Background(), o.Key, o.Body, objstore.PutOptions{IfAbsent: true}); err != nil {
			return s.count("upload", errors.Join(err, u.Abort()))
		}
	}
	return s.count("upload", u.Commit())
}

func (s *stress) evict(r *rand.Rand) error {
	p, seg, ok := s.segment(r, Uploaded, Evicting, Rehydrating)
	if !ok {
		return nil
	}
	return s.count("evict", s.gone(seg.File, s.w.v.Transfers.Evict(context.Background(), p, seg)))
}

func (s *stress) rehydrate(r *rand.Rand) error {
	time.Sleep(time.Duration(r.IntN(20)) * time.Millisecond)
	_, seg, ok := s.segment(r, Remote)
	if !ok {
		return nil
	}
	return s.count("rehydrate", s.gone(seg.File, s.w.v.Transfers.Rehydrate(context.Background(), seg.File)))
}

// examine runs without the model's lock, because an examination changes no content.
func (s *stress) examine(r *rand.Rand) error {
	time.Sleep(time.Millisecond)
	suspect, ok := s.w.suspectAt(s.pick(r).start)
	if !ok || suspect.Examined {
		return nil
	}
	return s.count("examine", s.gone(suspect.File, s.w.v.Damage.Examine(context.Background(), suspect)))
}

// repair gives a damaged segment the content of its object, as an operator's eviction does.
func (s *stress) repair(r *rand.Rand) error {
	time.Sleep(time.Duration(r.IntN(20)) * time.Millisecond)
	m := s.pick(r)
	m.Lock()
	defer m.Unlock()
	suspect, ok := s.w.suspectAt(m.start)
	if !ok {
		return nil
	}

	original, _ := s.object(suspect.Record)
	repaired, err := s.w.v.Transfers.Repair(context.Background(), suspect, true)
	if !repaired && err == nil {
		return nil
	}
	if repaired {
		m.bytes = original
	}
	return errors.Join(s.count("repair", err), s.matchesModel(m))
}

// gone ignores an error if the file was unlinked in the meantime.
func (s *stress) gone(f *File, err error) error {
	fd, oerr := f.open(unix.O_PATH)
	if oerr == nil {
		_ = unix.Close(fd)
		return err
	}
	return nil
}

func (s *stress) collectGarbage(*rand.Rand) error {
	time.Sleep(time.Millisecond)
	due, _ := s.w.v.Deletions.Due(time.Now().Add(time.Hour), 100)
	_, err := s.w.v.Collector.Collect(context.Background(), due)
	return s.count("collect", err)
}

// list checks that a listing shows each file exactly once, under its current name.
func (s *stress) list(*rand.Rand) error {
	time.Sleep(time.Millisecond)
	for _, m := range s.files {
		m.RLock()
		defer m.RUnlock()
	}
	list, err := s.w.v.Namespace.List(s.d)
	if err != nil {
		return err
	}
	seen := map[string]int{}
	for _, e := range list {
		seen[e.Name]++
	}
	for _, m := range s.files {
		if m.name != "" && seen[m.name] != 1 {
			return fmt.Errorf("%s is listed %d times", m.name, seen[m.name])
		}
	}
	return s.count("list", nil)
}

func (s *stress) read(r *rand.Rand) error {
	m := s.pick(r)
	m.RLock()
	defer m.RUnlock()
	return s.count("read", s.matchesModel(m))
}

// matchesModel compares a file with its model. The caller holds the model's lock.
func (s *stress) matchesModel(m *model) error {
	if m.name == "" {
		if _, err := s.w.v.Namespace.Lookup(s.d, name(m.start)); !isNotExist(err) {
			return fmt.Errorf("%s is unlinked: %v", name(m.start), err)
		}
		return nil
	}
	b, err := s.w.content(s.d, m.name)
	if err != nil {
		return err
	}
	if !bytes.Equal(b, m.bytes) {
		return fmt.Errorf("%s: %d bytes that are not the %d of the model", m.name, len(b), len(m.bytes))
	}
	return s.stored(m)
}

// stored compares the object of a file's marker with the model. Only a suspect may differ from its
// object, which must then still have the bytes that were uploaded.
func (s *stress) stored(m *model) error {
	rec, hasMarker, suspected, err := s.markerOf(m)
	if !hasMarker {
		return err
	}

	b, err := s.object(rec)
	if now, _, _, _ := s.markerOf(m); now != rec { // an examination has ended the upload
		return nil
	}
	switch {
	case err != nil:
		return err
	case suspected && int64(len(b)) != rec.Size:
		return fmt.Errorf("%s: its object has %d bytes, and its marker says %d", m.name, len(b), rec.Size)
	case !suspected && !bytes.Equal(b, m.bytes):
		return fmt.Errorf("%s: its object has %d bytes that are not the %d of the model", m.name, len(b), len(m.bytes))
	}
	return nil
}

// markerOf returns a file's marker, and whether the file is a suspect at the same instant.
func (s *stress) markerOf(m *model) (rec marker.Marker, hasMarker, suspected bool, err error) {
	e, err := s.w.v.Namespace.Lookup(s.d, m.name)
	if err != nil {
		return rec, false, false, err
	}
	defer e.File.Release()

	e.File.mu.RLock()
	defer e.File.mu.RUnlock()
	return *e.File.rec, e.File.hasMarker(), s.w.v.Damage.isSuspect(e.File), nil
}

func (s *stress) object(rec marker.Marker) ([]byte, error) {
	key, err := s.w.v.registry.Key(rec, bucket.LogSuffix)
	if err != nil {
		return nil, err
	}
	b, ok := s.w.store.Bytes(key)
	if !ok {
		return nil, fmt.Errorf("object %s is missing", key)
	}
	return b, nil
}

// checkModels compares everything with the models, after all workers have ended.
func (s *stress) checkModels() {
	t := s.w.t
	t.Helper()
	for _, m := range s.files {
		if err := s.matchesModel(m); err != nil {
			t.Error(err)
		}
	}
	s.w.do(s.w.v.Owner.Check(t.Context()))
	s.w.collectAll()
	if got, want := s.w.logObjects(), s.w.liveObjects(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, named are %v", got, want)
	}
	for _, seg := range s.w.partition("t-0").Segments() {
		if seg.State == Quarantined {
			t.Errorf("segment %d is quarantined", seg.Start)
		}
	}
	if wrong := wrongTally(s.w.v); wrong != "" {
		t.Error(wrong)
	}
	s.w.wantNoTombstone()
}
