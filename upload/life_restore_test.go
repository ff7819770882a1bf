package upload

import (
	"context"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/restore"
	"github.com/tierfs/tierfs/tier"
)

// loseDisk restores the volume into an empty directory, and compares every segment that the store
// had with the model. Segments that were not uploaded are lost. loseDisk reports whether there was
// anything to restore.
func (m *life) loseDisk() bool {
	type segment struct {
		dir   string
		start uint64
	}
	var stored []segment
	for _, p := range m.v.Partitions() {
		if !living(p.Path()) || m.hasCopy(p.Path()) {
			continue
		}
		for _, s := range p.Segments() {
			if s.Held() && m.tree[p.Path()].segment(s.Start) != nil {
				stored = append(stored, segment{p.Path(), s.Start})
			}
		}
	}
	if len(stored) == 0 {
		return false
	}
	volume := m.v.Identity().Name
	m.stop()
	m.must("lose the disk", errors.Join(os.RemoveAll(m.path+"/src"), os.RemoveAll(m.path+"/cache"), os.Mkdir(m.path+"/src", 0o755), os.Mkdir(m.path+"/cache", 0o755)))
	root, err := unix.Open(m.path+"/src", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	m.must("open an empty directory", err)
	const id = "A" // as in partition.metadata
	_, err = restore.Run(context.Background(), restore.Options{
		Root: root, Store: m.store, Prefix: "p", Volume: volume, Explicit: true, TakeOver: true, Gaps: restore.KeepGaps,
		TopicIDs: map[string]string{"a": id, "b": id},
	})
	m.must("restore", errors.Join(err, unix.Close(root)))
	m.start()
	m.claim()
	for _, s := range stored {
		again := &lifeFile{data: m.tree[s.dir].segment(s.start).data, names: 1} // with other times
		err := m.in(s.dir, func(dir tier.Dir) error {
			_, err := m.agreesName(dir, lifeName(s.start, ".log"), again)
			return err
		})
		if err != nil {
			m.fail("restored: %s/%d: %v", s.dir, s.start, err)
		}
	}
	m.seen["restored"]++
	return true
}

// takeRestored resets the model to the restored directory, so that the run can continue. A segment
// that the model had keeps its batches.
func (m *life) takeRestored() {
	if !m.v.Housekeeping().Taken.IsZero() { // something was left out
		m.spared = m.store.Keys()
		m.clear() // advances the clock, so that later uploads are newer than the restore
	}
	known := map[string]lifeFile{}
	for _, d := range m.tree {
		for _, start := range d.starts() {
			known[string(d.segment(start).data)] = *d.segment(start)
		}
	}
	m.tree, m.remote = lifeTree{"": {files: map[string]*lifeFile{}}}, map[*lifeFile]bool{}
	for _, p := range m.v.Partitions() {
		m.tree[p.Path()] = &lifeDir{files: map[string]*lifeFile{}}
	}
	for path, d := range m.tree {
		m.must("list what is restored", m.in(path, func(dir tier.Dir) error {
			list, err := m.v.List(dir)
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
			if h.file.State() == tier.Remote {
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
