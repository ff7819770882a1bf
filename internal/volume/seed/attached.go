package seed

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// Attached is the view of the volume for `tierfs attach`. Its methods may be called in parallel.
type Attached struct{ seeder *Seeder }

// Attached returns the view of the directories that [Seeder.Seed] has built for attach plans.
func (s *Seeder) Attached() Attached { return Attached{s} }

// Check is like [Seeder.Check], but does not require that the volume shares its objects.
func (a Attached) Check(ctx context.Context) error {
	if err := a.seeder.checkSeedable(ctx); err != nil {
		return err
	}

	switch tieringOff, err := backing.TieringOff(a.seeder.opt.Disk.State); {
	case err != nil:
		return err
	case tieringOff:
		return errors.New("tiering is turned off for this volume, and an attached topic needs it")
	case !a.seeder.brokerRuns():
		return errNoBroker
	}
	return nil
}

// BrokerRuns reports whether a broker uses the volume.
func (a Attached) BrokerRuns() bool { return a.seeder.brokerRuns() }

// MetaProperties returns the content of the broker's meta.properties.
func (a Attached) MetaProperties() ([]byte, error) {
	return disk.ReadSmallFile(a.seeder.opt.Disk.Root, bucket.MetaFile)
}

// AttachedDir is a directory in the root that was built for an attach plan.
type AttachedDir struct {
	backing.Attachment
	Start  uint64 // the base offset of its first segment
	Opened bool   // the broker has opened it, so it is never rolled back
}

// Dirs returns the attached directories by name. The caller must have waited for the volume's scan.
func (a Attached) Dirs() map[string]AttachedDir {
	tracker := a.seeder.opt.Tracker
	tracker.mu.Lock() // a directory that is being rolled back must not appear as opened
	defer tracker.mu.Unlock()
	dirs := map[string]AttachedDir{}
	for entry, dir := range a.seeder.opt.Table.AttachedDirs() {
		_, unopened := tracker.unopened[entry.Handle]
		dir.Opened = !unopened
		dirs[entry.Name] = dir
	}
	return dirs
}

// Exists reports whether the root has an entry of that name.
func (a Attached) Exists(name string) bool {
	var st unix.Stat_t
	return linux.Stat(a.seeder.opt.Disk.Root, name, &st) == nil
}

// Discard rolls back a seeded directory, unless the broker has opened it. Its references are
// released after the grace period.
func (a Attached) Discard(name string) (opened bool, err error) {
	return a.seeder.opt.Tracker.discard(name)
}

// RolledBack returns a channel that receives a value after seeded directories were rolled back. It
// is meant for one receiver.
func (a Attached) RolledBack() <-chan struct{} { return a.seeder.opt.Tracker.rolledBack }

// FreeSpace returns how many bytes can be written before the broker's writes fail.
func (a Attached) FreeSpace() int64 { return a.seeder.opt.Disk.Reserve.UntilFull() }

// Step runs a durable step in .tierfs between the crash-test hooks of that name.
func (a Attached) Step(name string, do func() error) error { return a.seeder.opt.Disk.Step(name, do) }
