package kafkasim

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var topicContent = regexp.MustCompile(`^version: 0\ntopic_id: ([\w-]{22})$`)

// load opens the log as Kafka's LogLoader does. clean says whether the last shutdown was clean.
func (l *log) load(clean bool) error {
	if err := errors.Join(l.loadEpochs(), l.loadTopicID()); err != nil {
		return err
	}
	if err := l.loadSegments(); err != nil {
		return err
	}

	if !clean {
		if err := l.recover(); err != nil {
			return err
		}
	}
	if len(l.segments) == 0 {
		if err := l.addSegment(l.start); err != nil {
			return err
		}
	}
	if err := l.loadActive(); err != nil {
		return err
	}

	// LogLoader.load trims the epochs at the checkpoint's offset, and not at the first segment.
	err := errors.Join(l.forgetAfterEnd(), l.forgetEpochsBeforeStart())
	l.start = max(l.start, l.segments[0].base)
	return err
}

func (l *log) loadEpochs() error {
	path := l.path(epochFile)
	if err := createOnce(l.files, path); err != nil {
		return err
	}
	entries, err := l.owner.readCheckpoint(path, 2)
	if err != nil {
		return err
	}
	for _, fields := range entries {
		number, numberErr := strconv.ParseInt(fields[0], 10, 32)
		start, startErr := strconv.ParseUint(fields[1], 10, 63)
		if numberErr != nil || startErr != nil {
			return malformed(path)
		}
		l.epochs = append(l.epochs, epoch{int32(number), start})
	}
	return nil
}

func (l *log) loadTopicID() error {
	content, err := l.files.ReadFile(l.path(topicFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	match := topicContent.FindSubmatch(content)
	if match == nil {
		return malformed(l.path(topicFile))
	}
	l.topicID = string(match[1])
	return nil
}

// loadSegments opens every segment, and removes temporary files and indexes without a segment.
func (l *log) loadSegments() error {
	names, err := l.files.Names(l.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		path := l.path(name)
		info, err := l.files.Stat(path)
		if err != nil || !info.IsRegular() {
			continue
		}
		if err := l.loadFile(path); err != nil {
			return err
		}
	}
	return nil
}

func (l *log) loadFile(path string) error {
	suffix := filepath.Ext(path)
	stem := strings.TrimSuffix(path, suffix)

	switch suffix {
	case deletedState, cleanedState:
		return l.files.Remove(path)
	case indexSuffix, timeIndexSuffix:
		if !l.files.Exists(stem + logSuffix) {
			return l.files.Remove(path)
		}
	case logSuffix:
		base, err := strconv.ParseUint(filepath.Base(stem), 10, 63)
		if err != nil {
			return malformed(path)
		}
		s, err := l.openSegment(base, "")
		if err != nil {
			return err
		}
		l.segments = append(l.segments, s)

		// Kafka rebuilds a missing index. That truncates the segment at its first invalid batch, but
		// unlike log recovery leaves the later segments alone.
		if !l.files.Exists(stem + indexSuffix) {
			_, err := l.recoverSegment(s)
			return err
		}
	}
	return nil
}

// recover is log recovery: it verifies the segments from the recovery point on, and ends the log at
// the first invalid batch.
func (l *log) recover() error {
	for i, s := range l.segments {
		flushed := i+1 < len(l.segments) && l.segments[i+1].base <= l.recoveryPoint
		if flushed {
			continue
		}
		truncated, err := l.recoverSegment(s)
		if err != nil {
			return err
		}
		if truncated {
			return l.removeAfter(i)
		}
	}
	return nil
}

func (l *log) recoverSegment(s *segment) (truncated bool, _ error) {
	data, err := s.read(0)
	if err != nil {
		return false, err
	}
	batches, _ := splitBatches(data) // a corrupt header ends the valid batches like any other damage
	if i := slices.IndexFunc(batches, func(b batch) bool { return !b.intact() }); i >= 0 {
		batches = batches[:i]
	}

	if err := s.checkOffsets(batches); err != nil {
		return false, err
	}

	for _, b := range batches {
		if len(l.epochs) > 0 && b.epoch() <= l.epochs[len(l.epochs)-1].number {
			continue
		}
		if err := l.assignEpoch(b.epoch(), b.base()); err != nil {
			return false, err
		}
	}

	size := s.size
	err = errors.Join(s.keepOnly(batches), s.writeIndexes(l.dir, ""))
	return s.size < size, err
}

// loadActive finds the end of the log. It reads only from the last index entry on, and verifies no
// checksum.
func (l *log) loadActive() error {
	s := l.active()
	index, err := l.files.ReadFile(segmentPath(l.dir, s.base, indexSuffix))
	if err != nil {
		return err
	}
	s.index = index[:len(index)-len(index)%indexEntrySize]
	if position := s.lastIndexed(); position == 0 || position+headerSize > s.size {
		s.index = nil
	}

	position := s.lastIndexed()
	data, err := s.read(position)
	if err != nil {
		return err
	}
	batches, err := splitBatches(data)
	if err != nil {
		return fmt.Errorf("load %s: %w", s.file.Name(), err)
	}
	if len(batches) == 0 && position > 0 {
		return fmt.Errorf("load %s: %w", s.file.Name(), errCorrupt)
	}
	if err := s.checkOffsets(batches); err != nil {
		return err
	}

	for _, b := range batches {
		s.note(b, position)
		position += int64(len(b))
	}
	return s.activate(l.dir)
}

// checkOffsets refuses a segment with offsets below its base offset. Kafka can neither recover such a
// segment nor append to it.
func (s *segment) checkOffsets(batches []batch) error {
	if slices.ContainsFunc(batches, func(b batch) bool { return b.next() <= s.base }) {
		return malformed(s.file.Name())
	}
	return nil
}
