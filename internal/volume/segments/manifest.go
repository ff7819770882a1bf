package segments

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/broker/iggylog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Manifest returns the manifest of the partition's uploaded segments, without a timestamp. It
// returns nil if no segment is uploaded. For a compacted partition it can fail with [ErrUnsettled].
func (p *Partition) Manifest() (*storefmt.Manifest, error) { return p.manifest(true) }

// manifest implements Manifest. It never fails with [ErrUnsettled] unless settled is set.
func (p *Partition) manifest(settled bool) (*storefmt.Manifest, error) {
	v := p.v
	v.mu.RLock()
	broker := v.broker
	unnamed := p.awaitsTopicID
	m := &storefmt.Manifest{Path: p.path, Incarnation: p.state.Incarnation, Registry: map[string]storefmt.Registration{}}
	m.Compacted = p.isCompacted()
	if m.Compacted {
		m.Cleaner = new(p.cleanerProgress())
	}
	entries := slices.Clone(p.segments)
	minNext := p.settledAt()
	v.mu.RUnlock()
	if broker == nil || m.Incarnation == "" || unnamed {
		return nil, nil
	}
	m.Layout = broker.Kind()
	switch err := addSegments(m, snapshotSegments(entries), v.registry); {
	case err != nil:
		return nil, err
	case settled && m.Next < minNext:
		return nil, ErrUnsettled
	case len(m.Records) == 0 && (!m.Compacted || len(m.Empty) == 0):
		return nil, nil
	}
	dir, err := v.openDir(p.dir)
	if errors.Is(err, unix.ESTALE) { // the broker has just removed the directory
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	m.Files, err = readSmallFiles(dir, broker.PartitionFiles(m.Next))
	return m, err
}

// addSegments adds a partition's segments, and the registry entries of their objects, to a manifest.
func addSegments(m *storefmt.Manifest, segments []Segment, registry *backing.Registry) error {
	contiguous := true // all segments so far are uploaded or empty
	for i, s := range segments {
		if i == 0 {
			m.Next = s.Start
		}
		switch {
		case hasObject(s.State):
			m.Records = append(m.Records, s.Record)
			if inc := s.Record.Incarnation.String(); m.Registry[inc].Prefix == "" {
				r, err := registry.Lookup(s.Record)
				if err != nil {
					return err
				}
				m.Registry[inc] = r
			}
		case s.Empty:
			m.Empty = append(m.Empty, s.Start)
		default:
			contiguous = false
		}
		switch {
		case !contiguous:
		case s.Active:
			m.Next = s.Record.End + 1
		default:
			m.Next = s.Next
		}
	}
	return nil
}

// ManifestKey returns the key of the partition's manifest. It returns false if the partition has
// never begun an upload.
func (p *Partition) ManifestKey() (string, bool) {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	inc := p.state.ID()
	return storefmt.ManifestKey(p.v.opt.Prefix, p.v.owner.Name(), inc), !inc.IsZero()
}

// VolumeManifest returns the volume's manifest, without a timestamp, and its key.
func (v *Volume) VolumeManifest() (m *storefmt.VolumeManifest, key string, err error) {
	id := v.Identity()
	m = &storefmt.VolumeManifest{Volume: id.ID, Home: storefmt.JoinKey(v.opt.Prefix, id.Name), Partitions: map[string]string{}}
	key = storefmt.VolumeManifestKey(v.opt.Prefix, id.Name)
	broker := v.Broker()
	if broker == nil {
		return m, key, nil
	}
	m.Layout = broker.Kind()
	m.Logs = map[string]storefmt.LogState{}
	for _, p := range v.Partitions() {
		if err := p.addToVolumeManifest(m, broker); err != nil {
			return nil, key, err
		}
	}
	for _, reg := range v.registry.All() {
		m.AttachedCopies = m.AttachedCopies || reg.Shift != 0 && reg.Shared == ""
	}
	// Read last, so that the log start offsets are no older than the partitions' own files.
	if m.Layout == layout.Iggy {
		m.Files, err = iggylog.Metadata(v.root)
	} else {
		m.Files, err = readSmallFiles(v.root, broker.RootFiles())
	}
	return m, key, err
}

// addToVolumeManifest adds the partition to its volume's manifest.
func (p *Partition) addToVolumeManifest(m *storefmt.VolumeManifest, broker *layout.Broker) error {
	p.v.mu.RLock()
	inc := p.state.ID()
	at := p.path
	entries := slices.Clone(p.segments)
	tiered := p.reason == ""
	unnamed := p.awaitsTopicID
	// The stored manifest of a compacted partition stays valid while the cleaner replaces all segments.
	first := p.firstOffset()
	compacted := p.isCompacted()
	retained := p.cleaner.uploaded
	p.v.mu.RUnlock()
	if !inc.IsZero() && !unnamed && (retained || slices.ContainsFunc(entries, func(e segmentEntry) bool { return hasObject(e.file.State()) })) {
		m.Partitions[inc.String()] = at
	}
	if m.Layout == layout.Iggy {
		return p.addIggyToVolumeManifest(m, at, broker)
	}
	names := slices.DeleteFunc(broker.PartitionFiles(0), func(name string) bool {
		_, _, perSegment := segment.ParseStem(name)
		return perSegment
	})
	if !tiered || len(entries) == 0 || len(names) == 0 {
		return nil
	}
	dir, err := p.v.openDir(p.dir)
	if errors.Is(err, unix.ESTALE) { // the broker has just removed the directory
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	files, err := readSmallFiles(dir, names)
	m.Logs[at] = storefmt.LogState{Start: first, Files: files, Compacted: compacted}
	return err
}

// readSmallFiles returns the contents of the files at these paths relative to dir. It skips missing
// files.
func readSmallFiles(dir int, paths []string) (map[string][]byte, error) {
	out := map[string][]byte{}
	for _, name := range paths {
		b, err := readSmallFile(dir, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		out[name] = b
	}
	return out, nil
}

func readSmallFile(dir int, name string) ([]byte, error) {
	parent, base := path.Split(name)
	if parent != "" {
		fd, err := sys.Open(dir, parent, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		defer unix.Close(fd)
		dir = fd
	}
	return durable.ReadFile(dir, base, maxSmallFile)
}

// noteManifestFileReplaced notifies the watches if the broker has replaced a file that is part of a
// partition's manifest.
func (v *Volume) noteManifestFileReplaced(d Dir, name string, broker *layout.Broker) {
	if !slices.Contains(broker.PartitionFiles(0), name) {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if p := v.partitions[d.Handle]; p != nil {
		if name == storefmt.TopicFile {
			p.noteTopicID()
		}
		p.markDirty()
	}
}

// deleteManifests deletes the manifests of incarnations that have no segments left. It only logs a
// failure, because a leftover manifest describes no existing segment.
func (v *Volume) deleteManifests(ctx context.Context, of []marker.Incarnation) {
	keys := make([]string, len(of))
	for i, inc := range of {
		keys[i] = storefmt.ManifestKey(v.opt.Prefix, v.owner.Name(), inc)
	}
	if len(keys) == 0 {
		return
	}
	if err := v.opt.Store.Delete(ctx, keys...); err != nil {
		v.log.Debug("cannot delete the manifests of removed partitions from the store", "first", keys[0], "err", err)
	}
}
