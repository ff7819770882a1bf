package seed

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// Automatic seeds the directories that the broker creates for new replicas. The file system calls
// it, in parallel. thread is the id of the calling thread, or 0 if that is unknown.
type Automatic interface {
	// Created is called after a mkdir in the root. It must not wait, because the kernel has locked
	// the root.
	Created(dir Entry, thread uint32)
	// Opening is called when a thread finds no leader epoch checkpoint in a directory. It may wait,
	// and may replace the directory: see [Prepared.Replace]. ctx ends if the thread is killed.
	Opening(ctx context.Context, dir disk.Dir, thread uint32)
	// Interrupted is called instead of Opening if the previous daemon had received the request.
	Interrupted(dir disk.Dir)
}

// preparedSpeedup multiplies the parallel requests for a [Prepared], because the broker may be waiting.
const preparedSpeedup = 2

// A Prepared is a complete partition directory that neither the broker nor the segment table knows.
// Its intents protect its references, and the next mount releases them after a crash. Pass it in a
// [Request], and call Close in any case. Its methods must not be called in parallel.
type Prepared struct {
	// UID and GID are the owner of the files.
	UID, GID int

	seeding   *seeding // nil until the directory is complete
	refs      *References
	published bool
}

// Replace puts the directory in the place of the empty one that the broker has created under its
// name, with one rename. It sends no request to the store, and may be called once.
func (p *Prepared) Replace(ctx context.Context, empty disk.Dir) error {
	s := p.seeding
	var st unix.Stat_t
	if err := unix.Fstat(empty.FD, &st); err != nil {
		return linux.PathError("stat", s.Name, err)
	}
	if int(st.Uid) != p.UID {
		return fmt.Errorf("%s belongs to user %d, and was prepared for user %d", s.Name, st.Uid, p.UID)
	}
	staging, err := s.opt.Tracker.openStaging()
	if err != nil {
		return err
	}
	defer unix.Close(staging)
	staged, err := linux.Open(staging, s.staged, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(staged)
	if err := unix.Fchmod(staged, st.Mode&0o7777); err != nil {
		return linux.PathError("chmod", s.Name, err)
	}
	if err := s.publish(ctx, staging, empty.Handle); err != nil {
		return err
	}
	p.published = true
	return nil
}

// Close removes the intents of a directory that was published. It deletes any other directory, whose
// references are released after the grace period.
func (p *Prepared) Close() error {
	s := p.seeding
	switch {
	case s == nil:
		return nil
	case p.published:
		return p.refs.Commit()
	}
	defer s.vacate()
	staging, err := s.opt.Tracker.openStaging()
	if err == nil {
		defer unix.Close(staging)
		err = remove(staging, s.staged)
	}
	return errors.Join(err, p.refs.Abort())
}
