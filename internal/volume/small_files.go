package volume

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/manifest"
)

// This file connects the readers of Kafka's small files to the partitions and to the broker's renames.
// See [manifest.LogFiles] and [manifest.Builder.Identity].

// Identity returns what Kafka's meta.properties says, or said before it was removed or damaged.
func (v *Volume) Identity() manifest.Identity { return v.manifests.Identity() }

// LogFiles returns the small files of the Kafka partition that is open as dir; see [manifest.LogFiles].
func (t *Table) LogFiles(dir int) (map[string][]byte, error) {
	h, err := linux.HandleAt(dir, "")
	if err != nil {
		return nil, err
	}

	t.mu.RLock()
	p := t.partitions[h]
	t.mu.RUnlock()
	if p == nil {
		return new(manifest.LogFiles).Read(dir)
	}
	return p.files.Read(dir)
}

// logFiles is [Table.LogFiles] for a caller that has not opened the directory. It holds no lock.
func (p *Partition) logFiles() (map[string][]byte, error) {
	broker := p.table.Broker()
	if broker == nil || broker.Kind() != layout.Kafka {
		return nil, nil
	}
	dir, err := p.table.disk.OpenDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	return p.files.Read(dir)
}

// TopicID returns the id of the partition's topic, or "" if the broker has not written one.
func (p *Partition) TopicID() string {
	if p.files.TopicID() == "" {
		_, _ = p.logFiles() // after an error, the id is still unknown
	}
	return p.files.TopicID()
}

// noteBrokerFile is called after each rename, with no lock held. If Kafka has replaced a small file, it
// reads the new version at once, because damage may follow before any manifest has that version.
func (t *Table) noteBrokerFile(from, to nameIn) {
	if from.dir.Handle != to.dir.Handle || from.name != to.name+".tmp" {
		return
	}
	if to.name == bucket.MetaFile && t.disk.IsRoot(to.dir) {
		t.manifests.UnpinIdentity()
		t.manifests.Identity()
		return
	}

	p := t.loadedPartition(to.dir.Handle)
	if p == nil || !describesLog(to.name) {
		return
	}
	if to.name == bucket.TopicFile {
		p.files.Unpin()
	}
	_, _ = p.files.Read(to.dir.FD) // the next manifest reports an error
}

func describesLog(name string) bool {
	return name == bucket.TopicFile || name == bucket.LeaderEpochFile
}

// inheritFiles offers each partition its small files in the stored volume manifest, in case they were
// damaged before this process could read them.
func (t *Table) inheritFiles(stored *bucket.VolumeManifest) {
	for _, p := range t.Partitions() {
		state, path, _ := p.savedState()
		log, listed := stored.Logs[path]
		if !listed {
			continue
		}

		files, err := p.logFiles()
		lacksFile := files[bucket.TopicFile] == nil && err == nil
		if lacksFile && p.mayBeNew() {
			continue
		}
		p.files.Inherit(log.Files, stored.Partitions[state.Incarnation] == path)
	}
}

// mayBeNew reports whether the broker has yet to write the partition's topic id, which it does before
// the first record. An earlier topic may then have had the directory's name.
func (p *Partition) mayBeNew() bool {
	first, count := p.FirstSegment()
	if count == 0 || p.Reason() == reasonNoTopicID {
		return true
	}
	use, err := first.File.Usage()
	return count == 1 && err == nil && use.Size == 0
}
