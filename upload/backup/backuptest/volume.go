// Package backuptest runs the backup on logs in memory, with a simulated clock and store. Its
// figures are the same on every machine.
package backuptest

import (
	"bytes"
	"context"
	"encoding/binary"
	"io/fs"
	"maps"
	"slices"
	"sort"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/upload/backup"
)

// Volume is a log directory in memory. While the backup runs in another goroutine, changes
// must use [Volume.Change].
type Volume struct {
	ID         backup.Identity
	Partitions map[string]*Partition
	HasTails   bool
	NotOwner   error // the result of CheckOwner
	Syncs      int   // flushes that would have blocked the broker
	OpenFiles  int

	Unreachable map[string]uint64 // the high watermarks of partitions that only Watermarks returns
	ListErr     error             // the error of Watermarks
	IdentityErr error             // the error of Identity

	mu sync.Mutex // orders Change and the backup's reads
}

// Change runs a function that changes the volume's partitions.
func (v *Volume) Change(do func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	do()
}

// NewVolume returns an empty volume of the cluster "c1" under the prefix "p".
func NewVolume(name string) *Volume {
	return &Volume{ID: backup.Identity{Prefix: "p", Name: name, ID: "id-" + name, Cluster: "c1", Node: name}, Partitions: map[string]*Partition{}}
}

// Location returns where the volume's tails are stored.
func (v *Volume) Location() tail.Location {
	return tail.Location{Dir: v.ID.Prefix + "/" + v.ID.Name, ID: tail.IDOf(v.ID.ID, v.ID.Cluster)}
}

// Partition is one replica.
type Partition struct {
	backup.Lineage
	Start, Uploaded, Watermark uint64
	End                        uint64 // the log end offset
	Off, Compacted             bool
	Unverified, Skipped        []backup.Range
	Segments                   []*Segment
}

// Segment is one segment of a replica.
type Segment struct {
	Queued bool   // see [backup.Segment.Queued]
	OnOpen func() // may be nil

	Base    uint64
	Data    []byte
	Dirty   int // bytes at the end of Data that are only in the kernel
	batches []indexEntry
}

type indexEntry struct {
	base     uint64
	position int
}

// Create adds an empty replica that begins at an offset.
func (v *Volume) Create(name, topicID string, start uint64) *Partition {
	p := &Partition{Lineage: backup.Lineage{TopicID: topicID}, Start: start, End: start, Segments: []*Segment{{Base: start}}}
	v.Partitions[name] = p
	return p
}

// Active returns the last segment.
func (p *Partition) Active() *Segment { return p.Segments[len(p.Segments)-1] }

// Append adds a record batch of version 2 to the log, and notes its leader epoch.
func (p *Partition) Append(batch []byte) {
	be := binary.BigEndian
	s := p.Active()
	base := be.Uint64(batch)
	epoch := int32(be.Uint32(batch[12:]))
	if epoch > p.Epochs.At(base) {
		p.Epochs = append(slices.Clone(p.Epochs), kafka.Epoch{Epoch: epoch, Start: base})
	}
	s.batches = append(s.batches, indexEntry{base, len(s.Data)})
	s.Data = append(s.Data, batch...)
	if s.Dirty > 0 {
		s.Dirty += len(batch)
	}
	p.End = base + uint64(be.Uint32(batch[23:])) + 1
}

// Roll begins a new segment, unless the active one is empty.
func (p *Partition) Roll() {
	if p.Active().Base < p.End {
		p.Segments = append(p.Segments, &Segment{Base: p.End})
	}
}

// Truncate removes the batches from an offset on.
func (p *Partition) Truncate(offset uint64) {
	for len(p.Segments) > 1 && p.Active().Base > offset {
		p.Segments = p.Segments[:len(p.Segments)-1]
	}
	s := p.Active()
	if i := slices.IndexFunc(s.batches, func(e indexEntry) bool { return e.base >= offset }); i >= 0 {
		s.Data = slices.Clone(s.Data[:s.batches[i].position])
		s.batches = s.batches[:i]
		s.Dirty = 0
	}
	p.End = min(p.End, offset)
	p.Watermark = min(p.Watermark, offset)
	p.Uploaded = min(p.Uploaded, s.Base)
	p.Epochs = slices.DeleteFunc(slices.Clone(p.Epochs), func(e kafka.Epoch) bool { return e.Start >= offset })
}

// Identity implements backup.Volume.
func (v *Volume) Identity() (backup.Identity, error) { return v.ID, v.IdentityErr }

// Prepare implements backup.Volume.
func (v *Volume) Prepare(context.Context) error { return nil }

// CheckOwner implements backup.Volume.
func (v *Volume) CheckOwner(context.Context) error { return v.NotOwner }

// SetHasTails implements backup.Volume.
func (v *Volume) SetHasTails(has bool) error {
	v.HasTails = has
	return nil
}

// Lineage implements backup.Volume.
func (v *Volume) Lineage(name string) (backup.Lineage, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if p := v.Partitions[name]; p != nil {
		return p.Lineage, nil
	}
	return backup.Lineage{}, fs.ErrNotExist
}

// Watermarks implements backup.Volume.
func (v *Volume) Watermarks() (map[string]uint64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := map[string]uint64{}
	for name, p := range v.Partitions {
		if !p.Off {
			all[name] = p.Watermark
		}
	}
	maps.Copy(all, v.Unreachable)
	return all, v.ListErr
}

// Logs implements backup.Volume.
func (v *Volume) Logs() (logs []backup.Log, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(v.Partitions)) {
		p := v.Partitions[name]
		l := backup.Log{Name: name, Lineage: p.Lineage, Off: p.Off, Start: p.Start, Watermark: p.Watermark, Uploaded: max(p.Start, p.Uploaded)}
		l.Compacted = p.Compacted
		l.Unverified = p.Unverified
		l.Skipped = p.Skipped
		for i, s := range p.Segments {
			if i+1 == len(p.Segments) || p.Segments[i+1].Base > l.Uploaded {
				l.Segments = append(l.Segments, backup.Segment{
					Base:   s.Base,
					Open:   func(context.Context) (backup.File, error) { return v.open(s), nil },
					Queued: func() bool { return s.Queued },
				})
			}
		}
		logs = append(logs, l)
	}
	return logs, nil
}

func (v *Volume) open(s *Segment) *file {
	if s.OnOpen != nil {
		s.OnOpen()
	}
	v.Change(func() { v.OpenFiles++ })
	return &file{v: v, Segment: s}
}

type file struct {
	v *Volume
	*Segment
	closed bool
}

func (f *file) Close() error {
	f.v.mu.Lock()
	defer f.v.mu.Unlock()
	f.closed = true
	f.v.OpenFiles--
	return nil
}

func (f *file) Size() (int64, error) {
	f.v.mu.Lock()
	defer f.v.mu.Unlock()
	return int64(len(f.Data) - f.Dirty), nil
}

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	f.v.mu.Lock()
	defer f.v.mu.Unlock()
	if f.closed {
		return 0, fs.ErrClosed
	}
	return bytes.NewReader(f.Data[:len(f.Data)-f.Dirty]).ReadAt(b, off)
}

func (f *file) Near(offset uint64) int64 {
	f.v.mu.Lock()
	defer f.v.mu.Unlock()
	i := sort.Search(len(f.batches), func(i int) bool { return f.batches[i].base > offset })
	if i < 2 {
		return 0
	}
	return int64(f.batches[i-2].position) // an offset index is sparse
}

func (f *file) Flush(_ context.Context, wait bool) error {
	f.v.mu.Lock()
	defer f.v.mu.Unlock()
	f.Dirty = 0
	if wait {
		f.v.Syncs++
	}
	return nil
}
