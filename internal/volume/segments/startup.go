package segments

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/coldread"
)

// Package coldread decides how long a read of remote data may wait. It needs to know which brokers
// are starting, which it infers from the kinds of files that they open and write. This file
// classifies the files, because that requires the catalog.

type (
	// BrokerStart is the progress of a broker's startup.
	BrokerStart = coldread.Startup
	// StartKeeper saves the brokers' startups for the next daemon. A *session.Table implements it.
	StartKeeper = coldread.StartupTable
)

// These are the errors of a cold read.
var (
	// ErrDenied means that the reading process is listed in Options.Deny.
	ErrDenied = coldread.ErrDenied
	// ErrUnavailable means that the store did not deliver the data before the read's deadline.
	ErrUnavailable = coldread.ErrUnavailable
)

// WithCaller returns a context that tells the volume which thread has made a request.
func WithCaller(ctx context.Context, tid uint32) context.Context {
	return coldread.WithCaller(ctx, tid)
}

// OpenedBy reports that a thread has opened the file for writing. created is set if the thread has
// just created the file. If the file is a segment, the thread's process is a broker. That broker
// counts as starting, unless it has created this segment and all that it opened before.
func (f *File) OpenedBy(tid uint32, created bool) {
	created = created || f.v.seeder.isFresh(f)
	switch role := f.startupRole(); role {
	case noStartupRole:
	case partitionSidecar:
		f.v.cold.OpenedSidecar(tid)
	default:
		f.v.cold.Opened(tid, coldread.Opening{Segment: &f.ensureUse().cold, Created: created, UsedFirst: role == firstSegment})
	}
}

// AdmitStart is called before a thread opens the file for writing. It fails if the file is a
// segment, the thread belongs to a starting broker, and the disk has too little free space for a
// startup. The decision is made once per startup. A startup that began before a takeover is
// admitted, because it may already have used its space.
func (f *File) AdmitStart(tid uint32) error {
	v := f.v
	if err := v.seeder.beforeOpen(f); err != nil {
		return err
	}
	if kind := f.startupRole(); kind != firstSegment && kind != laterSegment || !v.cold.Starting(tid) {
		return nil
	}
	admitted := v.cold.Admit(tid, func(pid uint32, inherited bool) bool {
		need, has := v.reserve.RoomForStart()
		if has >= need || inherited {
			return true
		}
		v.log.Error("the disk is full; blocking broker startup, because the broker would truncate its log; free some space and start the broker again", "pid", pid, "need", need, "free", has, alert.Event())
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
func (f *File) noteWriter(tid uint32) {
	if f.v.cold.AnyStarting() && f.startupRoleLocked() == laterSegment {
		f.v.cold.Wrote(tid)
	}
}

// A startupRole classifies a file by what its use says about a broker's startup.
type startupRole uint8

const (
	noStartupRole    startupRole = iota
	partitionSidecar             // an index or snapshot of an ordinary partition
	firstSegment                 // a segment of a partition that the broker uses before it loads the others
	laterSegment                 // every other segment
)

func (f *File) startupRole() startupRole {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.startupRoleLocked()
}

// startupRoleLocked is startupRole for a caller that holds the file's lock.
func (f *File) startupRoleLocked() startupRole {
	role := noStartupRole
	for _, l := range f.links {
		_, segment := backing.SegmentStart(l.name)
		switch first := f.v.usedFirst(l.dir); {
		case segment && first:
			role = max(role, firstSegment)
		case segment:
			return laterSegment
		case !first:
			role = max(role, partitionSidecar)
		}
	}
	return role
}

// usedFirst reports whether a directory belongs to a partition that the broker uses before it loads
// the others, such as Kafka's metadata log.
func (v *Volume) usedFirst(dir handle.Handle) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	p := v.partitions[dir]
	return p != nil && v.broker != nil && v.broker.UsedFirst(p.name)
}
