package manifest

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// LogFiles is the only reader of a Kafka partition's partition.metadata and leader-epoch-checkpoint. In
// the place of a missing or damaged file, it returns the last intact content. The zero value is ready
// for use, and the methods may be called in parallel.
type LogFiles struct{ topic, epochs intactFile }

// Read returns the files by name. It fails if a file is unreadable and its content is unknown, and then
// still returns the other one.
func (l *LogFiles) Read(dir int) (map[string][]byte, error) {
	files, _, err := l.read(dir)
	return files, err
}

// read is Read, and also returns what is wrong with an existing file whose content it has replaced.
func (l *LogFiles) read(dir int) (files map[string][]byte, damage, failure error) {
	files = map[string][]byte{}
	for _, name := range []string{bucket.TopicFile, bucket.LeaderEpochFile} {
		content, err := l.file(name).read(dir, name)
		if errors.Is(err, fs.ErrNotExist) { // Kafka writes the file again at its next startup
			err = nil
		}

		if content == nil {
			failure = cmp.Or(failure, err)
			continue
		}
		files[name] = content
		damage = cmp.Or(damage, err)
	}
	return files, damage, failure
}

func (l *LogFiles) file(name string) *intactFile {
	if name == bucket.TopicFile {
		return &l.topic
	}
	return &l.epochs
}

// TopicID returns the topic id in the last intact partition.metadata, or "". It does no I/O.
func (l *LogFiles) TopicID() string {
	if last := l.topic.last.Load(); last != nil {
		return last.id
	}
	return ""
}

// FirstEpochOffset returns the offset at which the last intact leader epochs begin, or 0. moved is the
// mtime of the earliest version of the file that this process has seen with that offset, or zero if the
// file was missing before that version. It does no I/O.
func (l *LogFiles) FirstEpochOffset() (offset uint64, moved time.Time) {
	if last := l.epochs.last.Load(); last != nil {
		return last.first, last.moved
	}
	return 0, time.Time{}
}

// NoteRemoval is called before an operator removes the file with a name.
func (l *LogFiles) NoteRemoval(name string) {
	l.file(name).lost.Store(true)
	if name == bucket.TopicFile {
		l.Unpin()
	}
}

// Unpin lets the next partition.metadata have another topic id, as when the broker has replaced the file.
func (l *LogFiles) Unpin() { l.topic.unpin() }

// InheritTopicID offers a topic id from before this process, in case the disk has lost it.
func (l *LogFiles) InheritTopicID(id string) {
	l.topic.inherit(bucket.TopicFile, kafka.FormatTopicFile(id), false)
}

// Inherit offers the files of a stored manifest, in case the disk has lost them. If they are known to be
// of the same directory, their topic id also overrules another one on the disk.
func (l *LogFiles) Inherit(files map[string][]byte, sameDirectory bool) {
	l.topic.inherit(bucket.TopicFile, files[bucket.TopicFile], sameDirectory)

	stored := parseVersion(bucket.TopicFile, files[bucket.TopicFile])
	if stored != nil && stored.id == l.TopicID() {
		l.epochs.inherit(bucket.LeaderEpochFile, files[bucket.LeaderEpochFile], false)
	}
}

// AddTo sets the small files of a partition's manifest. After an error, the manifest has those
// that could be read.
//
// A producer snapshot that is too large or unreadable is left out without an error. It takes 46 bytes
// for each producer id, and a manifest is rewritten with every upload and read by every command. Kafka
// rebuilds the snapshot from the previous one, which is in the last segment's sidecar object.
func (l *LogFiles) AddTo(m *bucket.Manifest, dir int, broker *layout.Broker) (err error) {
	if broker.Kind() != layout.Kafka {
		return nil
	}
	m.Files, err = l.Read(dir)

	names := slices.DeleteFunc(broker.PartitionFiles(m.Next), func(name string) bool { return !isPerSegment(name) })
	snapshots, omitted := disk.ReadSmallFiles(dir, names)
	maps.Copy(m.Files, snapshots)
	m.SnapshotOmitted = omitted != nil
	return err
}

// Identified reports whether m, which may be nil, has the topic id. That is enough to keep the uploads
// of a removed partition or segment, for which there is no second attempt.
func Identified(m *bucket.Manifest) bool { return m != nil && m.Files[bucket.TopicFile] != nil }

func isPerSegment(name string) bool {
	_, _, ok := segment.ParseBaseOffset(name)
	return ok
}
