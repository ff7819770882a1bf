package upload

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
)

// check compares the volume with the model after an action.
func (m *life) check() {
	if err := m.matchesModel(); err != nil {
		m.fail("%v", err)
	}
}

// matchesModel returns an error if the volume differs from the model.
func (m *life) matchesModel() error {
	if err := m.list("", slices.Collect(maps.Keys(m.tree))); err != nil {
		return err
	}
	remote := map[*lifeFile]bool{}
	for _, path := range slices.Sorted(maps.Keys(m.tree)) {
		if err := m.matchesDir(path, remote); err != nil {
			return err
		}
	}
	m.remote = remote
	for _, h := range m.handles {
		if h.inode.names == 0 && h.file.State() == volume.Remote {
			m.seen["unlinked while open and remote"]++
		}
		if err := m.matchesFile("an open file", h.file, h.fd, h.inode); err != nil {
			return err
		}
	}
	return nil
}

// list compares a directory's listing with the model's files and subdirectories.
func (m *life) list(path string, dirs []string) error {
	want := dirs
	for name := range m.tree[path].files {
		want = append(want, name)
	}
	var got []string
	err := m.in(path, func(d volume.Dir) error {
		list, err := m.v.Namespace.List(d)
		for _, e := range list {
			got = append(got, e.Name)
		}
		return err
	})
	want = slices.DeleteFunc(want, func(s string) bool { return s == "" })
	slices.Sort(want)
	slices.Sort(got)
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("%q lists %q, not %q", path, got, want)
	}
	return err
}

func (m *life) matchesDir(path string, remote map[*lifeFile]bool) error {
	if path != "" {
		if err := m.list(path, nil); err != nil {
			return err
		}
	}
	dir := m.tree[path]
	uploaded := true // every segment so far has an object
	for _, name := range sortedNames(dir) {
		f := dir.files[name]
		var state volume.State
		err := m.in(path, func(d volume.Dir) (err error) {
			state, err = m.matchesName(d, name, f)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s/%s: %w", path, name, err)
		}
		if state >= volume.Evicting {
			remote[f] = true
			if !m.remote[f] {
				m.seen["evicted"]++
				err = m.mayBeRemote(path, name, uploaded)
			}
		}
		if err != nil {
			return fmt.Errorf("%s/%s was evicted: %w", path, name, err)
		}
		if _, suffix, ok := segment.ParseBaseOffset(name); ok && suffix == ".log" {
			uploaded = uploaded && state != volume.Local
		}
	}
	return nil
}

func (m *life) matchesName(d volume.Dir, name string, f *lifeFile) (volume.State, error) {
	e, err := m.v.Namespace.Lookup(d, name)
	if err != nil {
		return 0, err
	}
	defer e.File.Release()
	if e.Stat.Size != int64(len(f.data)) {
		return 0, fmt.Errorf("%d bytes, not %d", e.Stat.Size, len(f.data))
	}
	if int(e.Stat.Nlink) != f.names {
		return 0, fmt.Errorf("%d names, not %d", e.Stat.Nlink, f.names)
	}
	if f.mtime == (unix.Timespec{}) {
		f.mtime = e.Stat.Mtim
	}
	if e.Stat.Mtim != f.mtime {
		return 0, errors.New("its time of change is another")
	}
	fd, err := e.Handle.Open(m.root, unix.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	return e.File.State(), m.matchesFile("", e.File, fd, f)
}

// matchesFile reads a file and checks the object that its marker names.
func (m *life) matchesFile(what string, file *volume.File, fd int, f *lifeFile) error {
	if file.State() == volume.Quarantined {
		return fmt.Errorf("%s is quarantined", what)
	}
	var st unix.Stat_t
	if err := file.Stat(fd, &st); err != nil || st.Size != int64(len(f.data)) {
		return fmt.Errorf("%s has %d bytes, not %d: %w", what, st.Size, len(f.data), err)
	}
	b, err := m.read(file, fd, len(f.data))
	switch {
	case err != nil && errors.Is(err, coldread.ErrUnavailable) && m.storeFault != storeHealthy:
	case err != nil:
		m.t.Logf("%v", err)
		return fmt.Errorf("%s cannot be read", what)
	case !bytes.Equal(b, f.data):
		return fmt.Errorf("%s reads as %d other bytes", what, len(b))
	}
	rec, ok := file.Record()
	if !ok {
		return nil
	}
	switch b, ok := m.store.Bytes(m.objectOf(rec)); {
	case !ok:
		return fmt.Errorf("%s has no object", what)
	case !bytes.Equal(b, f.data):
		return fmt.Errorf("%s has an object of other bytes", what)
	}
	return nil
}

// uploadName returns the name of an upload as it appears at the end of its keys.
func uploadName(rec marker.Marker) string {
	return fmt.Sprintf("/%s/%020d-%s", rec.Incarnation, rec.Start, rec.UploadID)
}

func (m *life) objectOf(rec marker.Marker) string {
	for _, k := range m.store.Keys() {
		if strings.HasSuffix(k, uploadName(rec)+".log") {
			return k
		}
	}
	return "none"
}

// mayBeRemote returns an error if a segment should not have been evicted.
func (m *life) mayBeRemote(path, name string, uploaded bool) error {
	d := m.tree[path]
	start, suffix, ok := segment.ParseBaseOffset(name)
	starts := d.baseOffsets()
	i := slices.Index(starts, start)
	switch {
	case !ok || suffix != ".log" || path == "":
		return errors.New("it is no segment")
	case !isServed(path) && !future(path):
		return errors.New("its partition is not tiered")
	case d.never:
		return errors.New("its partition is compacted")
	case i == len(starts)-1:
		return errors.New("it is the active segment")
	case !uploaded:
		return errors.New("one before it is not uploaded")
	case d.files[name].names > 1:
		return errors.New("it has several names")
	case starts[i+1] > m.bound(path):
		return errors.New("the broker's checkpoints are below its end")
	}
	return nil
}

// bound returns the offset below which both checkpoints on disk allow a partition's segments to be
// evicted.
func (m *life) bound(path string) uint64 {
	own, _, _ := strings.Cut(path, ".") // a moving partition's copy has its checkpoints
	topic, number, _ := strings.Cut(own, "-")
	bound := uint64(math.MaxUint64)
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		offsets, err := layout.ParseCheckpoint(m.tree[""].files[name].data)
		m.must("read a checkpoint", err)
		bound = min(bound, offsets[layout.Partition{Topic: topic, Number: number}])
	}
	return bound
}

// quiesce lets all pending work finish. The store must then contain exactly the live objects.
func (m *life) quiesce() {
	m.stepsToKill = -1
	m.clearFaults()
	m.claim()
	for _, u := range m.inFlight {
		if u.up != nil {
			m.must("abort", u.up.Abort())
		}
		u.close()
	}
	m.inFlight = nil
	for range 3 {
		time.Sleep(time.Minute) // backoff after failures
		m.uploadAll()
	}
	m.sweep()
	for range 3 {
		m.collectGarbage(2 * lifeGrace)
	}
	m.check()
	if err := errors.Join(m.exact(), m.complete()); err != nil {
		m.fail("%v", err)
	}
	m.stop()
	m.start()
	m.check()
	if err := m.registered(); err != nil {
		m.fail("%v", err)
	}
}

// exact returns an error if the store has unreferenced objects, or if work is needlessly pending.
func (m *life) exact() error {
	live := map[string]bool{}
	note := func(f *volume.File) {
		if rec, ok := f.Record(); ok {
			live[uploadName(rec)] = true
		}
	}
	for path, d := range m.tree {
		err := m.in(path, func(dir volume.Dir) error {
			for name := range d.files {
				e, err := m.v.Namespace.Lookup(dir, name)
				if err != nil {
					return err
				}
				note(e.File)
				e.File.Release()
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, h := range m.handles {
		note(h.file)
	}
	for _, key := range m.store.Keys() {
		name := strings.TrimSuffix(key, path.Ext(key))
		parts := strings.Split(name, "/")
		if len(parts) > 2 && !live["/"+strings.Join(parts[len(parts)-2:], "/")] && !strings.HasSuffix(key, "/owner") &&
			!strings.Contains(key, "/.tierfs/") && !slices.Contains(m.spared, key) && !m.isUnconfirmedPut(key) {
			m.t.Logf("%s", key)
			return errors.New("an object is left that nothing names")
		}
	}
	for _, t := range m.v.Deletions.Pending() {
		if !live[uploadName(t.Record)] {
			return errors.New("a tombstone is left that waits for nothing")
		}
	}
	return nil
}

// registered returns an error if intents or unused incarnations remain after startup.
func (m *life) registered() error {
	intents, err := os.ReadDir(m.path + "/src/.tierfs/intents")
	if err != nil {
		return err
	}
	if len(intents) > 0 {
		return fmt.Errorf("%d intents are left", len(intents))
	}
	incarnations, err := os.ReadDir(m.path + "/src/.tierfs/partitions")
	if err != nil {
		return err
	}
	var used strings.Builder
	// a restored partition may have several incarnations, which former segments still name
	used.WriteString(strings.Join(m.store.Keys(), " "))
	for _, t := range m.v.Deletions.Pending() {
		used.WriteString(t.Record.Incarnation.String())
	}
	for _, p := range m.v.Table.Partitions() {
		for _, s := range p.Segments() {
			used.WriteString(s.Record.Incarnation.String())
		}
	}
	for path := range m.tree {
		b, _ := os.ReadFile(m.path + "/src/" + path + "/.tierfs-partition")
		used.Write(b)
	}
	for _, inc := range incarnations {
		if !strings.Contains(used.String(), inc.Name()) {
			return errors.New("an incarnation is left of nothing")
		}
	}
	return nil
}

// complete returns an error if a sealed segment was not uploaded although it could have been.
func (m *life) complete() error {
	for _, p := range m.v.Table.Partitions() {
		d := m.tree[p.Path()]
		if d == nil {
			return fmt.Errorf("the segment table has a partition %s", p.Path())
		}
		if !isServed(p.Path()) || d.never {
			continue
		}
		for _, s := range p.Segments() {
			f := d.segment(s.Start)
			if f == nil {
				return fmt.Errorf("the segment table has a segment %s/%d", p.Path(), s.Start)
			}
			if f.garbage || len(f.data) == 0 {
				break // later segments wait too
			}
			if !s.Active && s.State == volume.Local {
				return fmt.Errorf("%s/%d was never uploaded", p.Path(), s.Start)
			}
		}
	}
	return nil
}
