package iggyserver

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// errRefused means that the files of a partition contradict each other.
var errRefused = errors.New("refusing the recovered segment chain")

// recover loads the partition from its directory. It fails if the server cannot start.
func (p *partition) recover() error {
	for _, step := range []func() error{p.claimDir, p.cutAtFrontier, p.loadSegments, p.resume, p.removeUnknownGroups, p.loadOffset} {
		err := step()
		if errors.Is(err, errRefused) {
			fmt.Fprintf(os.Stderr, "topic %d: %v\n", p.topic, err)
			p.refused = true
			return nil
		}
		if err != nil {
			return fmt.Errorf("topic %d: %w", p.topic, err)
		}
	}
	return nil
}

func (p *partition) revisionRecord() []byte { return binary.LittleEndian.AppendUint64(nil, p.created) }

func (p *partition) initializationDir() string {
	return filepath.Join(p.Dir, "partition-initialization", fmt.Sprint(namespace(p.topic)))
}

// claimDir deletes the directory of an earlier topic, and marks the directory as this topic's.
func (p *partition) claimDir() (err error) {
	recorded, _ := os.ReadFile(filepath.Join(p.dir, "created.revision")) // missing in a new directory
	if recorded != nil && !bytes.Equal(recorded, p.revisionRecord()) {
		err = removeAll(p.dir)
	}
	for _, dir := range []string{"offsets/consumers", "offsets/groups"} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(p.dir, dir), 0o755))
	}
	return errors.Join(err, replaceFile(p.dir, "created.revision", p.revisionRecord()))
}

// cutAtFrontier removes the batches that the write-ahead log has not made durable.
func (p *partition) cutAtFrontier() error {
	content, err := os.ReadFile(p.walPath("frontier"))
	if errors.Is(err, fs.ErrNotExist) {
		if recorded, _ := os.ReadFile(filepath.Join(p.initializationDir(), "created.revision")); bytes.Equal(recorded, p.revisionRecord()) {
			return fmt.Errorf("%w: the partition has lost its write-ahead log", errRefused)
		}
		return nil
	}
	var end frontier
	if err := errors.Join(err, json.Unmarshal(content, &end)); err != nil {
		return err
	}
	p.wal.op = end.Op

	if link, err := os.Stat(p.linkPath(end.Start)); err == nil && link.Size() > end.Size {
		if err := os.Truncate(p.linkPath(end.Start), end.Size); err != nil {
			return err
		}
	}
	starts, err := p.sweep()
	for _, start := range starts {
		if start > end.Start {
			err = errors.Join(err, os.RemoveAll(p.linkPath(start)), os.Remove(p.path(start, ".log")), os.RemoveAll(p.path(start, ".index")))
		}
	}
	return err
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

// loadSegments reads all segments, and checks that each one follows the one before it.
func (p *partition) loadSegments() error {
	starts, err := p.sweep()
	if err != nil {
		return err
	}

	for _, start := range starts {
		if len(p.segments) > 0 && p.last().next != start {
			anchor, _ := os.ReadFile(p.path(start, ".anchor")) // a missing one does not match
			if !bytes.Equal(anchor, p.anchorTo(start)) {
				return fmt.Errorf("%w: a hole between %d and %d", errRefused, p.last().next, start)
			}
		}
		s, err := p.loadSegment(start)
		if err != nil {
			return fmt.Errorf("segment %d: %w", start, err)
		}
		p.segments = append(p.segments, s)
	}
	return nil
}

// anchorTo returns the anchor between the last segment and a later offset.
func (p *partition) anchorTo(next uint64) []byte {
	return iggy.Anchor{Start: p.last().start, End: p.last().next - 1, Next: next}.Encode()
}

// loadSegment verifies a segment, and rebuilds its index unless all entries match.
func (p *partition) loadSegment(start uint64) (*segmentFiles, error) {
	log, err := os.Open(p.path(start, ".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	info, err := log.Stat()
	if err != nil {
		return nil, err
	}

	s := &segmentFiles{start: start, next: start, size: info.Size()}
	s.index, _ = os.ReadFile(p.path(start, ".index")) // a missing index is rebuilt
	var rebuilt, matching []byte
	windows := &windowReader{ring: p.ring, file: log, size: s.size}
	_, err = segment.Walk(windows, s.size, start, segment.Iggy, func(b segment.Batch) error {
		entry := appendEntry(nil, b.Base, uint64(b.Position), uint64(b.FirstTimestamp))
		rebuilt = append(rebuilt, entry...)
		if bytes.HasPrefix(s.index[len(matching):], entry) {
			matching = append(matching, entry...)
		}
		s.next = b.Last + 1
		return nil
	})
	switch {
	case windows.failed != nil:
		return nil, windows.failed
	case err != nil && s.size > 0:
		return nil, fmt.Errorf("%w: %w", errRefused, err)
	case len(matching) > 0 && len(matching) == len(s.index):
		return s, touch(p.path(start, ".index"))
	}
	s.index = rebuilt
	return s, replaceFile(p.dir, filepath.Base(p.path(start, ".index")), rebuilt)
}

// windowReader reads a file through a ring, 4 MiB at a time.
type windowReader struct {
	ring       *ring
	file       *os.File
	size, read int64
	buffer     []byte
	window     []byte // the unconsumed part of buffer
	failed     error
}

func (w *windowReader) Read(p []byte) (int, error) {
	if len(w.window) == 0 {
		if w.read == w.size {
			return 0, io.EOF
		}
		n := int(min(4<<20, w.size-w.read))
		w.buffer = slices.Grow(w.buffer[:0], n)[:n]
		w.failed = w.ring.read(w.file, w.buffer, w.read)
		if w.failed != nil {
			return 0, w.failed
		}
		w.window = w.buffer
		w.read += int64(n)
	}
	n := copy(p, w.window)
	w.window = w.window[n:]
	return n, nil
}

// resume prepares the partition for sends.
func (p *partition) resume() error {
	for _, step := range []func() error{p.openWAL, p.beginActive, p.publish} {
		if err := step(); err != nil {
			return err
		}
	}

	var err error
	if p.Persisted {
		err = p.reserve(0)
	} else {
		err = errors.Join(p.checkpoint(), p.reserve(p.last().next+offsetLease))
	}
	return errors.Join(err, os.MkdirAll(p.initializationDir(), 0o755), replaceFile(p.initializationDir(), "created.revision", p.revisionRecord()))
}

// beginActive makes sure that the last segment has room, and is at the reserved offset after a crash.
func (p *partition) beginActive() error {
	reserved := p.reserved()
	if reserved > 0 && len(p.segments) > 0 && p.last().size == 0 {
		if err := errors.Join(p.drop(p.last()), os.RemoveAll(p.linkPath(p.last().start))); err != nil {
			return err
		}
		p.segments = p.segments[:len(p.segments)-1]
	}

	switch {
	case len(p.segments) == 0:
		return p.rotate(reserved)
	case p.last().size > 0:
		if err := p.openTail(p.last().start); err != nil {
			return err
		}
	}
	if reserved > 0 {
		return errors.Join(replaceFile(p.dir, iggy.AnchorName(reserved), p.anchorTo(reserved)), p.rotate(reserved))
	}
	if p.last().size >= p.SegmentSize {
		return p.rotate(p.last().next)
	}
	return nil
}
