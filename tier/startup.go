package tier

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/source"
)

// How long a read of remote data may wait is for package coldread to say. It has to know which brokers start, and that depends on what
// kind of files they open and write: this is for the catalog to say.

type (
	// BrokerStart is how far the start of a broker has come.
	BrokerStart = coldread.Startup
	// StartKeeper keeps the starts of brokers for a successor; a *session.Table is one.
	StartKeeper = coldread.StartupTable
)

// Errors of a cold read.
var (
	// ErrDenied: the reader is one of Options.Deny.
	ErrDenied = coldread.ErrDenied
	// ErrUnavailable: the store did not give the bytes before the read's deadline.
	ErrUnavailable = coldread.ErrUnavailable
)

// WithCaller tells the volume which thread a request is for.
func WithCaller(ctx context.Context, tid uint32) context.Context {
	return coldread.WithCaller(ctx, tid)
}

// OpenedBy tells that a thread has opened the file for writing. Its process is a broker if that is a segment; one that starts, unless it
// has made this file and all before.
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
		v.log.Error("the disk is full; blocking broker startup, because the broker would truncate its log; free some space and start the broker again", "pid", pid, "need", need, "free", has)
		return false
	})
	if !admitted {
		return fmt.Errorf("not enough free space for broker startup: %w", unix.ENOSPC)
	}
	return nil
}

// TakesRecords reports whether writes to the file are records of a topic: the file is a segment, and
// not part of the cluster's own metadata.
func (f *File) TakesRecords() bool { return f.startupRole() == laterSegment }

// noteWriter tells that a thread is about to write into the file, whose lock the caller holds shared; 0: it is not known which.
func (f *File) noteWriter(tid uint32) {
	if f.v.cold.AnyStarting() && f.startupRoleLocked() == laterSegment {
		f.v.cold.Wrote(tid)
	}
}

// startupRole is what a file is to a start.
type startupRole uint8

const (
	noStartupRole    startupRole = iota
	partitionSidecar             // an index or snapshot of a partition that is loaded
	firstSegment                 // a segment of a partition that the broker uses before it loads the others
	laterSegment                 // every other segment
)

func (f *File) startupRole() startupRole {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.startupRoleLocked()
}

// startupRoleLocked is startupRole for a caller who holds the file's lock.
func (f *File) startupRoleLocked() startupRole {
	role := noStartupRole
	for _, l := range f.links {
		_, segment := source.SegmentStart(l.name)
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

// usedFirst reports whether a directory is that of a partition that the broker uses before it loads the others.
func (v *Volume) usedFirst(dir handle.Handle) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	p := v.partitions[dir]
	return p != nil && v.broker != nil && v.broker.UsedFirst(p.name)
}
