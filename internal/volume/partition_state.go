package volume

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// These are the reasons for which a partition is not tiered, in addition to those of its layout.
const (
	// reasonUndecided applies until the volume's layout is detected.
	reasonUndecided layout.Reason = "layout not known yet"
)

// classify recomputes whether the partition is tiered. The caller holds Table.mu.
func (p *Partition) classify() {
	if p.table.broker == nil {
		p.reason = reasonUndecided
		return
	}
	p.name, p.reason = p.table.broker.Classify(p.path)
	switch {
	case p.reason != "":
	case backing.HiddenPath(p.path):
		p.reason = status.ReasonHiddenName
	case p.state.Never != "" && p.state.Never != layout.Compaction:
		p.reason = p.state.Never
	case p.stateUnreadable:
		p.reason = status.ReasonHiddenFile
	case p.awaitsTopicID:
		p.reason = reasonNoTopicID
	case p.state.RemovedManually:
		p.reason = status.ReasonRemovedManually
	}
	p.table.compaction.classify(p)
}

// disqualify durably records why the partition is not tiered. Any other reason replaces compaction,
// which the settings can override.
func (p *Partition) disqualify(why layout.Reason) error {
	return p.saveState("partition:never", func(s *backing.PartitionState) {
		if s.Never == "" || s.Never == layout.Compaction {
			s.Never = why
		}
	})
}

// savedState returns the content of the state file, with the path and the broker at the same time.
func (p *Partition) savedState() (state backing.PartitionState, path string, broker *layout.Broker) {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.state, p.path, p.table.broker
}

// saveState applies change under Table.mu, and writes the state file if the state has changed or an
// earlier write has failed.
func (p *Partition) saveState(step string, change func(*backing.PartitionState)) error {
	p.saving.Lock()
	defer p.saving.Unlock()
	p.table.mu.Lock()
	before := p.state
	change(&p.state) // the change applies in memory even if the write fails
	state := p.state
	// An unreadable state file is never overwritten.
	p.stateUnsaved = (p.stateUnsaved || state != before) && !p.stateUnreadable
	unsaved := p.stateUnsaved
	p.classify()
	p.markDirty()
	p.table.mu.Unlock()
	if !unsaved {
		return nil
	}
	fd, err := p.dir.Open(p.table.disk.Root, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC)
	if err == nil {
		defer unix.Close(fd)
		err = p.table.disk.Step(step, func() error { return backing.WriteJSON(fd, backing.PartitionFile, state) })
	}
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.stateUnsaved = err != nil
	if err != nil { // these fields count only once they are durable
		p.state.Incarnation = before.Incarnation
		p.state.Compacted = before.Compacted
	}
	return err
}

// reasonNoTopicID applies to an attached partition until the broker has written its topic id. An
// upload or a manifest without that id could be mistaken for one of the original topic.
const reasonNoTopicID layout.Reason = "attached, and its topic is not created yet"

// lacksTopicID reports whether dir was built by an attach and has no topic id yet.
func lacksTopicID(dir int, state backing.PartitionState) bool {
	var st unix.Stat_t
	return state.Attach.Plan != "" && errors.Is(linux.Stat(dir, bucket.TopicFile, &st), unix.ENOENT)
}

// noteTopicID records that the broker has written the partition's topic id. The caller holds
// Table.mu.
func (p *Partition) noteTopicID() {
	if p.awaitsTopicID {
		p.awaitsTopicID = false
		p.classify()
	}
}
