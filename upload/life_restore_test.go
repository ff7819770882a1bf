package upload

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/volume"
)

// lifeObject is an uploaded segment, with the bytes that the model has for it.
type lifeObject struct {
	dir        string
	start, end uint64 // both inclusive
	data       []byte
}

// loseDisk restores the volume into an empty directory, and compares every segment that the store
// had with the model. Segments that were not uploaded are lost. loseDisk reports whether there was
// anything to restore. It must follow quiesce.
func (m *life) loseDisk() bool {
	// The last restart has closed the files of removed directories. The model gives all directories
	// one topic id and one leader epoch, so a restore could not tell their objects from current ones.
	m.collectGarbage(2 * lifeGrace)
	m.must("collect the objects of closed files", m.exact())
	current, former := m.uploaded()
	if len(current) == 0 {
		return false
	}
	findings := m.restoreAll().Findings
	for _, s := range current {
		if err := m.restored(s); err != nil {
			m.checkDisplaced(s, former, findings, err)
		}
	}
	m.seen["restored"]++
	return true
}

// uploaded returns the uploaded segments that are in the partitions' logs, and those that the broker
// has removed from the logs but not yet unlinked.
func (m *life) uploaded() (current, former []lifeObject) {
	for _, dir := range m.tree.paths(isServed) {
		if m.hasCopy(dir) {
			continue
		}
		for _, name := range sortedNames(m.tree[dir]) {
			h := m.open(dir, name)
			rec, ok := h.file.Record()
			m.close(h)
			o := lifeObject{dir, rec.Start, rec.End, h.inode.data}
			switch {
			case !ok:
			case name == lifeName(rec.Start, ".log"):
				current = append(current, o)
			case h.inode != m.tree[dir].segment(rec.Start): // not just a second name
				former = append(former, o)
			}
		}
	}
	return current, former
}

// restoreAll replaces the disk with an empty one, restores the volume onto it, and starts tierfs.
func (m *life) restoreAll() restore.Result {
	volume := m.v.Owner.Identity().Name
	m.stop()
	m.must("lose the disk", errors.Join(os.RemoveAll(m.path+"/src"), os.RemoveAll(m.path+"/cache"), os.Mkdir(m.path+"/src", 0o755), os.Mkdir(m.path+"/cache", 0o755)))
	root, err := unix.Open(m.path+"/src", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	m.must("open an empty directory", err)
	const id = "A" // as in partition.metadata
	result, err := restore.Run(context.Background(), restore.Options{
		Root: root, Store: bucket.Plain(m.store), Prefix: "p", Volume: volume, Explicit: true, TakeOver: true, Gaps: restore.KeepGaps,
		TopicIDs: map[string]string{"a": id, "b": id},
	})
	m.must("restore", errors.Join(err, unix.Close(root)))
	m.start()
	m.claim()
	return result
}

// restored returns an error unless the restored volume has a segment with exactly these bytes.
func (m *life) restored(s lifeObject) error {
	return m.in(s.dir, func(dir volume.Dir) error {
		_, err := m.matchesName(dir, lifeName(s.start, ".log"), &lifeFile{data: s.data, names: 1}) // with other times
		return err
	})
}

// checkDisplaced fails the run for a segment that was not restored, unless a former segment that
// overlaps it was restored instead. Without a manifest, two uploads of one leader epoch are equally
// valid. Each offset must then be in such a segment, or in a gap that the restore has reported.
func (m *life) checkDisplaced(s lifeObject, former []lifeObject, findings []catalog.Finding, why error) {
	instead := slices.DeleteFunc(slices.Clone(former), func(o lifeObject) bool {
		return o.dir != s.dir || o.end < s.start || o.start > s.end || m.restored(o) != nil
	})
	if len(instead) == 0 {
		m.t.Logf("%v", findings)
		m.fail("restored: %s/%d: %v", s.dir, s.start, why)
	}
	for offset := s.start; offset <= s.end; offset++ {
		switch {
		case slices.ContainsFunc(instead, func(o lifeObject) bool { return o.start <= offset && offset <= o.end }):
			m.seen["offset from a former segment"]++
		case slices.ContainsFunc(findings, func(f catalog.Finding) bool {
			return f.Kind == catalog.Gap && f.Partition == s.dir && f.From <= offset && offset <= f.To
		}):
			m.seen["offset in a reported gap"]++
		default:
			m.t.Logf("%v", findings)
			m.fail("restored: %s lacks offset %d, and no finding says so", s.dir, offset)
		}
	}
}

// takeRestored resets the model to the restored directory, so that the run can continue. A segment
// that the model had keeps its batches.
func (m *life) takeRestored() {
	if !m.v.Disk.Housekeeping.Read().Taken.IsZero() { // something was left out
		m.spared = m.store.Keys()
		m.clearFaults() // advances the clock, so that later uploads are newer than the restore
	}
	known := map[string]lifeFile{}
	for _, d := range m.tree {
		for _, start := range d.baseOffsets() {
			known[string(d.segment(start).data)] = *d.segment(start)
		}
	}
	m.tree, m.remote = lifeTree{"": {files: map[string]*lifeFile{}}}, map[*lifeFile]bool{}
	for _, p := range m.v.Table.Partitions() {
		m.tree[p.Path()] = &lifeDir{files: map[string]*lifeFile{}}
	}
	for path, d := range m.tree {
		m.must("list what is restored", m.in(path, func(dir volume.Dir) error {
			list, err := m.v.Namespace.List(dir)
			for _, e := range list {
				if m.tree[e.Name] == nil {
					d.add(e.Name, &lifeFile{})
				}
			}
			return err
		}))
		for _, name := range sortedNames(d) {
			// the model's broker has none, and one that outlives its segment is a hole
			if strings.HasSuffix(name, ".index") {
				m.unlink(path, name)
				continue
			}
			f := d.files[name]
			h := m.open(path, name)
			var st unix.Stat_t
			m.must("stat what is restored", h.file.Stat(h.fd, &st))
			data, err := m.read(h.file, h.fd, int(st.Size))
			m.must("read what is restored", err)
			f.data = data
			if h.file.State() == volume.Remote {
				was, ok := known[string(data)]
				f.batches, f.garbage, m.remote[f] = was.batches, was.garbage || !ok, true
			}
			m.close(h)
		}
	}
}

// hasCopy reports whether the volume has another directory of a partition: one that is being moved
// here, or deleted. Brokers make such a copy in another log directory, so no restore has to choose
// between the two.
func (m *life) hasCopy(path string) bool {
	return len(m.tree.paths(func(other string) bool { return strings.HasPrefix(other, path+".") })) > 0
}
