package kafkasim

import (
	"errors"
	"slices"
)

// clean is one pass of the log cleaner; see [Broker.Clean].
func (l *log) clean(groups []int, keep map[uint64][]byte) error {
	for first, count := range groups { // each earlier group has become one segment
		if err := l.cleanGroup(first, count, keep); err != nil {
			return err
		}
	}

	l.cleaned = l.segments[len(groups)].base
	return l.owner.writeCleanerOffsets()
}

// cleanGroup replaces count segments with a new file, which may be empty. As in Cleaner.cleanSegments,
// that file gets the mtime of its last source.
func (l *log) cleanGroup(first, count int, keep map[uint64][]byte) error {
	old := slices.Clone(l.segments[first : first+count])
	cleaned, err := l.openSegment(old[0].base, cleanedState)
	if err != nil {
		return err
	}

	for _, s := range old {
		if err := s.copyTo(cleaned, keep); err != nil {
			return err
		}
	}
	if err := errors.Join(cleaned.writeIndexes(l.dir, cleanedState), cleaned.file.Sync()); err != nil {
		return err
	}

	source, err := old[count-1].file.Stat()
	if err != nil {
		return err
	}
	if err := l.files.SetModTime(cleaned.file.Name(), source.ModTime); err != nil {
		return err
	}

	if _, err := cleaned.rename(l.dir, cleanedState, swapState); err != nil {
		return err
	}
	if err := errors.Join(l.delete(old[:1], false), l.delete(old[1:], true)); err != nil {
		return err
	}
	if _, err := cleaned.rename(l.dir, swapState, ""); err != nil {
		return err
	}
	l.segments = slices.Replace(l.segments, first, first+count, cleaned)
	return l.files.SyncDir(l.dir)
}

// copyTo appends to another segment what keep has for the base offset of each batch.
func (s *segment) copyTo(target *segment, keep map[uint64][]byte) error {
	data, err := s.read(0)
	if err != nil {
		return err
	}
	batches, err := splitBatches(data)
	if err != nil {
		return err
	}

	for _, b := range batches {
		output, kept := keep[b.base()]
		if !kept {
			continue
		}
		if err := target.append(output); err != nil {
			return err
		}
	}
	return nil
}

// rewindCleaner lowers the cleaner's checkpoint to the active segment after a truncation.
func (l *log) rewindCleaner() error {
	if l.cleaned <= l.active().base {
		return nil
	}
	l.cleaned = l.active().base
	return l.owner.writeCleanerOffsets()
}

func (d *logDir) writeCleanerOffsets() error {
	return d.writeOffsets(cleanerFile, func(l *log) uint64 { return l.cleaned })
}
