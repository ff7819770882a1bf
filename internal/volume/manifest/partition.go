package manifest

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
)

// ErrUnsettled means that a compacted partition has no consistent manifest now, because the log
// cleaner is swapping segments or its results are not uploaded yet. The stored manifest stays valid.
var ErrUnsettled = errors.New("the log cleaner's changes are not uploaded yet")

// Partition returns the manifest of a partition's uploaded segments, without a timestamp. It
// returns nil if no segment is uploaded. It never fails with [ErrUnsettled] unless settled is set.
// If only a small file cannot be read, it returns the manifest together with the error.
func (b *Builder) Partition(p Snapshot, settled bool) (*bucket.Manifest, error) {
	m := &bucket.Manifest{Path: p.Path, Incarnation: p.State.Incarnation, Compacted: p.Compacted, Registry: map[string]bucket.Registration{}}
	if m.Compacted {
		m.Cleaner = new(p.Cleaner)
	}
	if p.Broker == nil || m.Incarnation == "" || p.Unlisted {
		return nil, nil
	}
	m.Layout = p.Broker.Kind()
	switch err := addSegments(m, p, b.opt.Registry); {
	case err != nil:
		return nil, err
	case settled && m.Next < p.SettledAt:
		return nil, ErrUnsettled
	case len(m.Records) == 0 && (!m.Compacted || len(m.Empty) == 0):
		return nil, nil
	}
	dir, err := b.opt.Disk.OpenDir(p.Dir)
	if errors.Is(err, unix.ESTALE) { // the broker has just removed the directory
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	return m, p.Files.AddTo(m, dir, p.Broker)
}

// addSegments adds a partition's segments, and the registry entries of their objects, to a manifest.
func addSegments(m *bucket.Manifest, p Snapshot, registry *backing.Registry) error {
	contiguous := true // all segments so far are uploaded or empty
	m.Next = p.Oldest
	for s := range p.Segments {
		switch {
		case s.Uploaded:
			m.Records = append(m.Records, s.Marker)
			if inc := s.Marker.Incarnation.String(); m.Registry[inc].Prefix == "" {
				r, err := registry.Lookup(s.Marker)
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
			m.Next = s.Marker.End + 1
		default:
			m.Next = s.Next
		}
	}
	return nil
}
