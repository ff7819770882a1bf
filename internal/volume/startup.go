package volume

import (
	"context"
	"fmt"
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Package coldread decides how long a read of remote data may wait. It needs to know which brokers
// are starting, which it infers from the kinds of files that they open and write. This file
// reports those files. startupRole classifies them, because that requires the segment table.

// Startups connects the files of a volume to the logic that depends on a broker's startup: the read
// timeouts, the reserve of free space, and the rollback of seeded partitions.
type Startups struct {
	disk    *disk.Disk
	tracker *seed.Tracker
	cold    *coldread.Policy
	log     *slog.Logger
}

// OpenedBy reports that a thread has opened the file for writing. created is set if the thread has
// just created the file. If the file is a segment, the thread's process is a broker. That broker
// counts as starting, unless it has created this segment and all that it opened before.
func (f *File) OpenedBy(tid uint32, created bool) {
	f.table.startups.opened(f, tid, created)
	f.table.damage.noteOpening(f, created)
}

func (su *Startups) opened(f *File, tid uint32, created bool) {
	created = created || su.isFresh(f)
	switch role := f.startupRole(); role {
	case noStartupRole:
	case partitionSidecar:
		su.cold.OpenedSidecar(tid)
	default:
		su.cold.Opened(tid, coldread.Opening{Segment: &f.ensureUse().read.Cold, Created: created, UsedFirst: role == firstSegment})
	}
}

// AdmitStartup is called before a thread opens the file for writing. It fails if the file is a
// segment, the thread belongs to a starting broker, and the disk has too little free space for a
// startup. The decision is made once per startup. A startup that began before a takeover is
// admitted, because it may already have used its space.
func (f *File) AdmitStartup(tid uint32) error {
	return f.table.startups.admit(f, tid)
}

func (su *Startups) admit(f *File, tid uint32) error {
	if err := su.tracker.BeforeOpen(f.handle, f.dirs); err != nil {
		return err
	}
	kind := f.startupRole()
	isSegment := kind == firstSegment || kind == laterSegment
	if !isSegment || !su.cold.Starting(tid) {
		return nil
	}
	admitted := su.cold.Admit(tid, func(pid uint32, inherited bool) bool {
		need, has := su.disk.Reserve.SpaceForStartup()
		if has >= need || inherited {
			return true
		}
		su.log.Error("the disk is full; blocking broker startup, because the broker would truncate its log; free some space and start the broker again", "pid", pid, "need", need, "free", has, alert.Event())
		return false
	})
	if !admitted {
		return fmt.Errorf("not enough free space for broker startup: %w", unix.ENOSPC)
	}
	return nil
}

// TakesRecords reports whether writes to the file are records of a topic. That is the case if the
// file is a segment that is not part of the cluster's own metadata.
func (f *File) TakesRecords() bool { return f.startupRole() == laterSegment }

// noteWriter records that a thread is about to write to the file. tid is 0 if the thread is
// unknown. The caller holds the file's lock in shared mode.
func (su *Startups) noteWriter(f *File, tid uint32) {
	if su.cold.AnyStarting() && f.startupRoleLocked() == laterSegment {
		su.cold.Wrote(tid)
	}
}

// WithFreeSpace runs a request that may need a little disk space, such as a new file or a few
// bytes. If the caller in ctx is a starting broker, it waits for free space: see Reserve.WithSpace
// of package reserve.
func (su *Startups) WithFreeSpace(ctx context.Context, do func() error) error {
	return su.disk.Reserve.WithSpace(ctx, func() bool { return su.cold.Starting(coldread.Caller(ctx)) }, do)
}

// AllowsSmallWrite reports whether a thread may create a file, or write to a file without records,
// although the volume is full. A starting broker always may. For other threads, see
// Reserve.HasSpaceForSmallWrite of package reserve.
func (su *Startups) AllowsSmallWrite(tid uint32) bool {
	return su.disk.Reserve.HasSpaceForSmallWrite() || su.cold.Starting(tid)
}
