package iggyserver

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// recover loads the partition from its directory, and fences it if its log has a gap. It fails if
// the server cannot start.
func (p *partition) recover() error {
	starts, err := p.sweep()
	if err != nil {
		return err
	}
	if gen, err := os.ReadFile(filepath.Join(p.dir, "purge.gen")); err == nil {
		p.generation = binary.LittleEndian.Uint64(gen)
	}
	for i, start := range starts {
		s, err := p.recoverSegment(start)
		if err != nil {
			return fmt.Errorf("topic %d, segment %d: %w", p.topic, start, err)
		}
		p.segments = append(p.segments, s)
		if i+1 < len(starts) && s.next != starts[i+1] {
			fmt.Fprintf(os.Stderr, "topic %d: a hole between %d and %d\n", p.topic, s.next, starts[i+1])
			return errors.Join(p.fence(), p.loadOffset())
		}
	}
	if len(starts) == 0 {
		return errors.Join(p.makeDirs(), p.begin(0))
	}
	return errors.Join(p.removeUnknownGroups(), p.loadOffset())
}

// sweep removes unfinished files, and indexes without a log, and returns where the segments start.
func (p *partition) sweep() ([]uint64, error) {
	entries, err := os.ReadDir(p.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var starts, indexes []uint64
	for _, e := range entries {
		start, suffix, ok := segment.ParseBaseOffset(e.Name())
		switch {
		case !ok:
		case suffix == ".log":
			starts = append(starts, start)
		case suffix == ".index":
			indexes = append(indexes, start)
		case filepath.Ext(suffix) == ".staging":
			_ = os.Remove(filepath.Join(p.dir, e.Name()))
		}
	}
	for _, start := range indexes {
		if !slices.Contains(starts, start) {
			_ = os.Remove(p.path(start, ".index"))
		}
	}
	slices.Sort(starts)
	return starts, nil
}

// recoverSegment reads the headers of the last batches, opens the files for writing and syncs them.
func (p *partition) recoverSegment(start uint64) (*segmentFiles, error) {
	s := &segmentFiles{start: start, next: start}
	log, err := os.Stat(p.path(start, ".log"))
	if err != nil {
		return nil, err
	}
	s.index, err = os.ReadFile(p.path(start, ".index"))
	if err != nil {
		return nil, fmt.Errorf("failed to open the sparse index: %w", err)
	}
	if log.Size() > 0 {
		if err := p.walk(s, log.Size()); err != nil {
			return nil, err
		}
	}
	for _, suffix := range []string{".log", ".index"} {
		f, err := os.OpenFile(p.path(start, suffix), os.O_WRONLY, 0)
		if err != nil {
			return nil, err
		}
		s.writers = append(s.writers, f)
		if err := f.Sync(); err != nil {
			return nil, err
		}
	}
	for _, suffix := range []string{".log", ".index"} {
		f, err := os.Open(p.path(start, suffix))
		if err != nil {
			return nil, err
		}
		_ = f.Close()
	}
	return s, nil
}

// walk finds the end of a segment. It reads the batch headers from the last whole index entry on.
// Without such an entry it reads and verifies every batch, and leaves the index as it is. The
// segment ends at the first batch that cannot be read.
func (p *partition) walk(s *segmentFiles, size int64) error {
	f, err := os.Open(p.path(s.start, ".log"))
	if err != nil {
		return err
	}
	defer f.Close()
	from := int64(0)
	entries := len(s.index) / IndexEntrySize
	s.index = s.index[:entries*IndexEntrySize]
	if entries > 0 {
		_, from = IndexEntryAt(s.index, entries-1)
	}
	if p.ReadsAll {
		if err := p.verifyAll(f, size); err != nil {
			return err
		}
	}
	for s.size = from; s.size < size; {
		b, err := headerAt(f, s.size, size)
		if err == nil && entries == 0 {
			err = verifyBatch(f, b)
		}
		if err != nil && s.size == from && entries > 0 {
			return fmt.Errorf("message/index divergence at %d of %d bytes; move the segment aside: %w", from, size, err)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "topic %d, segment %d ends at %d of %d bytes: %v\n", p.topic, s.start, s.size, size, err)
			return nil
		}
		s.size += b.Size
		s.next = b.Last + 1
	}
	return nil
}

// verifyBatch reads a whole batch and verifies its checksums.
func verifyBatch(f *os.File, b segment.Batch) error {
	data := make([]byte, b.Size)
	if _, err := f.ReadAt(data, b.Position); err != nil {
		return err
	}
	_, err := segment.Check(data, segment.Iggy, b.Base, b.Last)
	return err
}

// verifyAll reads a segment from its first byte to its last.
func (p *partition) verifyAll(f *os.File, size int64) error {
	for pos := int64(0); pos < size; {
		data := make([]byte, min(4<<20, size-pos))
		if _, err := f.ReadAt(data, pos); err != nil {
			return err
		}
		covered, _, _, err := verify(data, p.generation, 0, p.MessageSize)
		if err != nil || covered == 0 {
			return fmt.Errorf("%d whole bytes at %d: %w", covered, pos, err)
		}
		pos += covered
	}
	return nil
}

// fence moves the segment files into a new directory N.fenced.K and starts an empty log. All other
// files stay: purge.gen, the superblocks and the consumers' offsets.
func (p *partition) fence() error {
	for _, s := range p.segments {
		_ = s.closeAll()
	}
	p.segments = nil
	aside := ""
	err := fs.ErrExist
	for i := 0; errors.Is(err, fs.ErrExist); i++ {
		aside = fmt.Sprintf("%s.fenced.%d", p.dir, i)
		err = os.Mkdir(aside, 0o755)
	}
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(p.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !slices.Contains([]string{".log", ".index", ".staging"}, filepath.Ext(e.Name())) {
			continue
		}
		if err := os.Rename(filepath.Join(p.dir, e.Name()), filepath.Join(aside, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(syncDir(aside), syncDir(p.dir), syncDir(filepath.Dir(p.dir)), p.begin(0))
}
