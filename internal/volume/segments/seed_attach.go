package segments

import (
	"context"
	"errors"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
)

// reasonNoTopicID applies to an attached partition until the broker has written its topic id. An
// upload or a manifest without that id could be mistaken for one of the original topic.
const reasonNoTopicID layout.Reason = "attached, and its topic is not created yet"

// lacksTopicID reports whether dir was built by an attach and has no topic id yet.
func lacksTopicID(dir int, state backing.PartitionState) bool {
	var st unix.Stat_t
	return state.Attach.Plan != "" && errors.Is(sys.Stat(dir, storefmt.TopicFile, &st), unix.ENOENT)
}

// noteTopicID records that the broker has written the partition's topic id. The caller holds v.mu.
func (p *Partition) noteTopicID() {
	if p.awaitsTopicID {
		p.awaitsTopicID = false
		p.classify()
	}
}

// Attached is the view of the volume for `tierfs attach`. Its methods may be called in parallel.
type Attached struct{ v *Volume }

// Attached returns the view of the directories that [Volume.Plant] has built for attach plans.
func (v *Volume) Attached() Attached { return Attached{v} }

// Check is like [Volume.CanPlant], but does not require that the volume shares its objects.
func (a Attached) Check(ctx context.Context) error {
	switch err := checkSeedable(ctx, a.v); {
	case err != nil:
		return err
	case backing.TieringOff(a.v.dirs.base):
		return errors.New("tiering is turned off for this volume, and an attached topic needs it")
	case !a.v.brokerRuns():
		return errNoBroker
	}
	return nil
}

// MetaProperties returns the content of the broker's meta.properties.
func (a Attached) MetaProperties() ([]byte, error) { return readSmallFile(a.v.root, storefmt.MetaFile) }

// AttachedDir is a directory in the root that was built for an attach plan.
type AttachedDir struct {
	backing.Attachment
	Start  uint64 // the base offset of its first segment
	Opened bool   // the broker has opened it, so it is never rolled back
}

// Dirs returns the attached directories by name. The caller must have waited for [Volume.Complete].
func (a Attached) Dirs() map[string]AttachedDir {
	v, dirs, handles := a.v, map[string]AttachedDir{}, map[string][]*Partition{}
	v.seeder.mu.Lock() // a directory that is being rolled back must not appear as opened
	defer v.seeder.mu.Unlock()
	v.mu.RLock()
	for _, p := range v.partitions {
		if p.state.Attach.Plan != "" && !strings.Contains(p.path, "/") {
			handles[p.path] = append(handles[p.path], p)
		}
	}
	v.mu.RUnlock()
	for name, partitions := range handles {
		inRoot, _ := handle.At(v.root, name) // a directory in staging already has its final path
		v.mu.RLock()
		for _, p := range partitions {
			if _, unopened := v.seeder.unopened[p.dir]; p.dir == inRoot && len(p.segments) > 0 {
				dirs[name] = AttachedDir{Attachment: p.state.Attach, Start: p.segments[0].start, Opened: !unopened}
			}
		}
		v.mu.RUnlock()
	}
	return dirs
}

// Exists reports whether the root has an entry of that name.
func (a Attached) Exists(name string) bool {
	var st unix.Stat_t
	return sys.Stat(a.v.root, name, &st) == nil
}

// Discard rolls back a seeded directory, unless the broker has opened it. Its references are
// released after the grace period.
func (a Attached) Discard(name string) (opened bool, err error) { return a.v.seeder.discard(name) }

// RolledBack returns a channel that receives a value after seeded directories were rolled back. It
// is meant for one receiver.
func (a Attached) RolledBack() <-chan struct{} { return a.v.seeder.rolledBack }

// FreeSpace returns how many bytes can be written before the broker's writes fail.
func (a Attached) FreeSpace() int64 { return a.v.reserve.UntilFull() }

// Step runs a durable step in .tierfs between the crash-test hooks of that name.
func (a Attached) Step(name string, do func() error) error { return a.v.step(name, do) }
