package manifest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// A running broker does not read partition.metadata, leader-epoch-checkpoint and meta.properties again,
// and so does not notice their damage. It replaces them only by a rename, with content that parses, and
// never changes the ids in them. After any other change, the last intact content still describes the log.

// errDamaged reports content that Kafka has not written.
var errDamaged = errors.New("not the content that Kafka has written")

// intactFile is the last intact content of one such file. The zero value knows none.
type intactFile struct {
	last atomic.Pointer[version]
	lost atomic.Bool // the file has been missing since its content last changed
}

// version is one intact content. It is immutable.
type version struct {
	content []byte
	id      string // of the topic, or of the cluster and the node; empty if the file has none
	pinned  bool   // a file with another id is damaged

	// These are set only for the leader epochs; see [LogFiles.FirstEpochOffset].
	first uint64
	moved time.Time
}

// read returns the intact content of the file, and what is wrong with the file on the disk. Only if
// no intact content is known does it return damaged content, which is nil if the file is unreadable.
func (f *intactFile) read(dir int, name string) (content []byte, damage error) {
	last := f.last.Load()
	content, damage = disk.ReadSmallFile(dir, name)
	if damage == nil && len(content) == 0 && name == bucket.LeaderEpochFile {
		damage = fs.ErrNotExist // Kafka creates an empty file in the place of a missing one
	}

	if errors.Is(damage, fs.ErrNotExist) {
		f.lost.Store(true)
	}

	now := parseVersion(name, content)
	if now != nil && last.admits(now) {
		if !f.lost.Load() { // a file that is written from scratch begins late without a trim
			now.dateFirst(last, dir, name)
		}
		isCurrent := f.last.CompareAndSwap(last, now) // otherwise the broker may have replaced the file since
		if isCurrent && (last == nil || !bytes.Equal(last.content, now.content)) {
			f.lost.Store(false)
		}
		last = now
	}
	if last == nil {
		return content, damage
	}
	if damage == nil && !bytes.Equal(content, last.content) {
		damage = fmt.Errorf("%s: %w", name, errDamaged)
	}
	return last.content, damage
}

// dateFirst sets v.moved of a new version. last may be nil.
func (v *version) dateFirst(last *version, dir int, name string) {
	if last != nil && last.first == v.first {
		v.moved = last.moved
	} else if v.first > 0 {
		v.moved = linux.ModTime(dir, name)
	}
}

// admits reports whether next may follow v, which may be nil.
func (v *version) admits(next *version) bool {
	if v == nil {
		return true
	}
	otherID := v.pinned && v.id != next.id
	return !otherID && !next.truncates(v)
}

// truncates reports whether v is only the beginning of another version.
func (v *version) truncates(whole *version) bool {
	rest, isPrefix := bytes.CutPrefix(whole.content, v.content)
	return isPrefix && len(bytes.TrimSpace(rest)) > 0
}

// inherit offers the content from before this process. It applies if the disk has nothing better, or
// if it is known to have the right id.
func (f *intactFile) inherit(name string, content []byte, pinned bool) {
	earlier := parseVersion(name, content)
	if earlier == nil {
		return
	}
	earlier.pinned = pinned

	last := f.last.Load()
	if last == nil || pinned || last.truncates(earlier) {
		f.last.Store(earlier)
	}
}

// unpin lets the next version have another id.
func (f *intactFile) unpin() {
	if last := f.last.Load(); last != nil {
		f.last.Store(&version{content: last.content, id: last.id})
	}
}

// parseVersion returns the intact beginning of a file's content, or nil if there is none.
func parseVersion(name string, content []byte) *version {
	v := &version{}
	switch name {
	case bucket.TopicFile:
		v.content = kafka.IntactTopicFile(content)
		v.id = kafka.TopicID(v.content)
	case bucket.LeaderEpochFile:
		epochs, err := kafka.ParseEpochs(content)
		if err == nil && bytes.HasSuffix(content, []byte("\n")) {
			v.content = kafka.FormatEpochs(epochs)
			v.first = epochs.FirstOffset()
		}
	case bucket.MetaFile:
		v.content, v.id = intactMeta(content)
	}

	if v.content == nil {
		return nil
	}
	v.pinned = v.id != ""
	return v
}

// intactMeta returns the lines of a meta.properties up to the first one that is binary or has a key without
// a value, and its id. It returns nil if they name neither a cluster nor a node.
func intactMeta(content []byte) (intact []byte, id string) {
	var entry []byte
	for line := range bytes.Lines(content) {
		entry = append(entry, line...)
		if bytes.HasSuffix(bytes.TrimRight(line, "\r\n"), []byte(`\`)) { // the next line may continue it
			continue
		}
		values := slices.Collect(maps.Values(kafka.ParseMeta(entry)))
		if bytes.ContainsRune(entry, 0) || slices.Contains(values, "") {
			break
		}
		intact, entry = append(intact, entry...), nil
	}

	properties := kafka.ParseMeta(intact)
	cluster := properties["cluster.id"]
	node := kafka.NodeOf(properties)
	switch {
	case cluster != "":
		return intact, cluster + " " + node
	case node != "":
		return intact, ""
	}
	return nil, ""
}
