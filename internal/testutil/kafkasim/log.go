package kafkasim

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// These are a partition's files besides those of its segments.
const (
	topicFile = "partition.metadata"
	epochFile = "leader-epoch-checkpoint"
)

// These suffixes follow a file's own while the broker deletes or replaces it.
const (
	deletedState = ".deleted"
	cleanedState = ".cleaned"
	swapState    = ".swap"
)

// log is an open replica.
type log struct {
	owner    *logDir
	files    vfs.Files
	dir      string
	topicID  string
	segments []*segment // never empty
	epochs   []epoch

	start, recoveryPoint, watermark, cleaned uint64
}

type epoch struct {
	number int32
	start  uint64
}

func (l *log) path(name string) string { return filepath.Join(l.dir, name) }
func (l *log) active() *segment        { return l.segments[len(l.segments)-1] }
func (l *log) end() uint64             { return l.active().next }

func (l *log) describe() Log {
	described := Log{Start: l.start, End: l.end()}
	for _, s := range l.segments {
		described.Segments = append(described.Segments, s.base)
	}
	return described
}

func (l *log) append(b batch, roll bool) error {
	if len(l.epochs) == 0 || l.epochs[len(l.epochs)-1].number != b.epoch() {
		if err := l.assignEpoch(b.epoch(), b.base()); err != nil {
			return err
		}
	}
	if roll && b.base() > l.active().base {
		if err := l.roll(b.base()); err != nil {
			return err
		}
	}
	return l.active().append(b)
}

func (l *log) roll(base uint64) error {
	sealed := l.active()
	if err := errors.Join(sealed.writeIndexes(l.dir, ""), sealed.trim()); err != nil {
		return err
	}
	if err := l.addSegment(base); err != nil {
		return err
	}
	if err := l.writeSnapshot(base); err != nil {
		return err
	}

	if err := errors.Join(sealed.file.Sync(), l.files.SyncDir(l.dir)); err != nil {
		return err
	}
	l.recoveryPoint = base
	return nil
}

func (l *log) addSegment(base uint64) error {
	s, err := l.openSegment(base, "")
	if err != nil {
		return err
	}
	l.segments = append(l.segments, s)
	return s.activate(l.dir)
}

// writeSnapshot writes a producer snapshot without producers.
func (l *log) writeSnapshot(offset uint64) error {
	const version = 1
	count := make([]byte, 4)
	content := be.AppendUint32(be.AppendUint16(nil, version), crc32c(count))
	return rewrite(l.files, segmentPath(l.dir, offset, snapshotSuffix), append(content, count...))
}

// close flushes the log for a clean shutdown.
func (l *log) close() error {
	if err := errors.Join(l.writeSnapshot(l.end()), l.active().writeIndexes(l.dir, "")); err != nil {
		return err
	}
	for _, s := range l.segments {
		if err := errors.Join(s.file.Sync(), s.trim(), s.close()); err != nil {
			return err
		}
	}
	l.recoveryPoint = l.end()
	return nil
}

func (l *log) truncate(offset uint64) error {
	last := 0
	for i, s := range l.segments {
		if s.base <= offset {
			last = i
		}
	}
	if err := l.removeAfter(last); err != nil {
		return err
	}

	s := l.active()
	data, err := s.read(0)
	if err != nil {
		return err
	}
	batches, _ := splitBatches(data) // damage goes with the truncated batches
	if i := slices.IndexFunc(batches, func(b batch) bool { return b.next() > offset }); i >= 0 {
		batches = batches[:i]
	}
	if err := errors.Join(s.keepOnly(batches), s.activate(l.dir)); err != nil {
		return err
	}
	return errors.Join(l.forgetAfterEnd(), l.rewindCleaner())
}

// removeAfter makes the segment with an index the last one.
func (l *log) removeAfter(last int) error {
	later := slices.Clone(l.segments[last+1:])
	l.segments = l.segments[:last+1]
	return l.delete(later, true)
}

// forgetAfterEnd lowers all that the log knows about offsets after its end.
func (l *log) forgetAfterEnd() error {
	l.recoveryPoint = min(l.recoveryPoint, l.end())
	l.watermark = min(l.watermark, l.end())
	return l.setEpochs(slices.DeleteFunc(slices.Clone(l.epochs), func(e epoch) bool { return e.start >= l.end() }))
}

// delete renames segments, and removes them later.
func (l *log) delete(segments []*segment, withSnapshots bool) error {
	for _, s := range segments {
		paths, err := s.rename(l.dir, "", deletedState)
		if err != nil {
			return err
		}
		if withSnapshots {
			snapshot := segmentPath(l.dir, s.base, snapshotSuffix)
			err := l.files.Rename(snapshot, snapshot+deletedState)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			paths = append(paths, snapshot+deletedState)
		}
		l.owner.deleteLater([]*segment{s}, paths...)
	}
	return nil
}

func (l *log) expire(start uint64) error {
	l.start = start
	if err := l.forgetEpochsBeforeStart(); err != nil {
		return err
	}

	expired := 0
	for expired+1 < len(l.segments) && l.segments[expired+1].base <= start {
		expired++
	}
	old := l.segments[:expired]
	l.segments = l.segments[expired:]
	if err := l.delete(old, true); err != nil {
		return err
	}
	return l.owner.checkpoint()
}

// assignEpoch begins a leader epoch, and drops the entries that contradict it.
func (l *log) assignEpoch(number int32, start uint64) error {
	kept := slices.DeleteFunc(slices.Clone(l.epochs), func(e epoch) bool { return e.number >= number || e.start >= start })
	return l.setEpochs(append(kept, epoch{number, start}))
}

func (l *log) forgetEpochsBeforeStart() error {
	epochs := slices.Clone(l.epochs)
	for len(epochs) > 1 && epochs[1].start <= l.start {
		epochs = epochs[1:]
	}
	if len(epochs) > 0 {
		epochs[0].start = max(epochs[0].start, l.start)
	}
	return l.setEpochs(epochs)
}

func (l *log) setEpochs(epochs []epoch) error {
	if slices.Equal(epochs, l.epochs) {
		return nil
	}
	l.epochs = epochs
	var lines []string
	for _, e := range epochs {
		lines = append(lines, fmt.Sprint(e.number, " ", e.start))
	}
	return l.owner.writeCheckpoint(l.path(epochFile), lines)
}
