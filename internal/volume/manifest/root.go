package manifest

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/metrics/alert"
)

// An Identity is what Kafka's meta.properties says about a log directory.
type Identity struct {
	Cluster, Node, Directory string
	Content                  []byte // nil if it is unknown
	// Damage says why the file on the disk is missing or does not have that content, or is nil.
	Damage error
}

// Identity is the only reader of meta.properties. In the place of a missing or damaged file, it
// returns the last intact content.
func (b *Builder) Identity() (id Identity) {
	id.Content, id.Damage = b.meta.read(b.opt.Disk.Root, bucket.MetaFile)
	content := id.Content
	if content == nil { // the ids only label the volume, so the directory's owner need not be able to read them
		content, _ = durable.ReadFile(b.opt.Disk.Root, bucket.MetaFile, disk.MaxSmallFile)
	}

	properties := kafka.ParseMeta(content)
	id.Cluster = properties["cluster.id"]
	id.Node = kafka.NodeOf(properties)
	id.Directory = properties["directory.id"]
	return id
}

// UnpinIdentity lets the next meta.properties be that of another cluster or node. The caller does so
// before the file is removed, and after Kafka has replaced it.
func (b *Builder) UnpinIdentity() {
	b.Identity() // the file's removal must not take the only copy
	b.meta.unpin()
}

// addRootFiles adds the files in the root of a Kafka log directory to its manifest, which has its logs.
func (b *Builder) addRootFiles(m, previous *bucket.VolumeManifest) error {
	id := b.Identity()
	if id.Content == nil && !errors.Is(id.Damage, fs.ErrNotExist) {
		return id.Damage
	}
	b.reportMeta(id, len(m.Logs) > 0)

	kafka, _ := layout.Find(layout.Kafka, 0) // fails only for an unknown kind
	m.Files = map[string][]byte{}
	for _, name := range kafka.RootFiles() {
		var err error
		switch name {
		case bucket.MetaFile:
			m.Files[name] = id.Content
		case bucket.QuorumFile:
			m.Files[name], err = b.quorumState(id, previous)
		default:
			m.Files[name], err = b.checkpoint(name, m, previous)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	maps.DeleteFunc(m.Files, func(_ string, content []byte) bool { return content == nil })
	return nil
}

// quorumState returns the file that tells a restore whether the directory had a controller's metadata
// log. Between two mounts, an operator may have moved that log out of an intact directory.
func (b *Builder) quorumState(id Identity, previous *bucket.VolumeManifest) ([]byte, error) {
	content, err := disk.ReadSmallFile(b.opt.Disk.Root, bucket.QuorumFile)
	sameMount := previous.Written.IsZero() && bytes.Equal(id.Content, previous.Files[bucket.MetaFile])
	continues := sameMount || id.Damage != nil
	if earlier := previous.Files[bucket.QuorumFile]; len(content) == 0 && earlier != nil && continues {
		return earlier, nil
	}
	return content, err
}

// checkpoint returns one of Kafka's offset checkpoints, or its previous content if it is damaged.
func (b *Builder) checkpoint(name string, m, previous *bucket.VolumeManifest) ([]byte, error) {
	content, err := disk.ReadSmallFile(b.opt.Disk.Root, name)
	if errors.Is(err, fs.ErrNotExist) || isCheckpoint(content) || !isCheckpoint(previous.Files[name]) {
		return content, err
	}

	// The entries have no topic id, and an outdated one would cut off the records of a new topic.
	for path, log := range m.Logs {
		before, existed := previous.Logs[path]
		if !existed || !bytes.Equal(before.Files[bucket.TopicFile], log.Files[bucket.TopicFile]) {
			return nil, nil
		}
	}
	return previous.Files[name], nil
}

// isCheckpoint reports whether content is a checkpoint that has not lost the end of its last line.
func isCheckpoint(content []byte) bool {
	_, err := layout.ParseCheckpoint(content)
	return err == nil && bytes.HasSuffix(content, []byte("\n"))
}

// reportMeta warns while partitions have lost their meta.properties, which a running broker does
// not notice.
func (b *Builder) reportMeta(id Identity, hasLogs bool) {
	lost := hasLogs && id.Damage != nil && id.Content != nil
	if b.lacksMeta.Swap(lost) == lost {
		return
	}
	if !lost {
		alert.Clear(b.opt.Log, bucket.MetaFile)
		return
	}
	b.opt.Log.Warn("meta.properties is missing or damaged, and Kafka will not start without it; see docs/repair.md#removed-files",
		"content", string(id.Content), "err", id.Damage, alert.Ongoing(bucket.MetaFile))
}
