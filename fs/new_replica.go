package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Kafka creates the directory of a new replica, and then the leader epoch checkpoint in it. The
// LOOKUP of that name waits while the replica is seeded. The kernel has then locked only the new
// directory, whereas it locks the root during the MKDIR.
//
// Seeding renames a complete directory over the empty one, and the LOOKUP fails with ESTALE. The
// kernel then resolves the whole path again without its cached names, so the same system call finds
// the new directory. No notification is needed, and no state has to survive a takeover.

// noteNewDirectory is called after a successful MKDIR.
func (f *fileSystem) noteNewDirectory(in *fuse.InHeader, name string, id uint64) {
	if f.seeder == nil || in.NodeId != fuse.FUSE_ROOT_ID {
		return
	}
	if n := f.inodes.get(id); n != nil {
		f.seeder.Created(seed.Entry{Name: name, Handle: n.handle()}, in.Pid)
	}
}

// seedReplica is called when a LOOKUP has found nothing. It reports whether the directory has been
// replaced, also by an earlier request or daemon. The caller could create no file in it then.
func (f *fileSystem) seedReplica(cancel <-chan struct{}, in *fuse.InHeader, dir volume.Dir, name string) (replaced bool) {
	if name != bucket.LeaderEpochFile {
		return false
	}
	switch {
	case f.seeder == nil || isRemoved(dir):
	case fusedev.IsReplayed(in.Unique): // if seeding crashed the daemon, a second crash would fail the request
		f.seeder.Interrupted(dir)
	default:
		req := f.conn.request(cancel, in.Pid)
		defer req.stop()
		f.seeder.Opening(req, dir, in.Pid)
	}
	return isRemoved(dir)
}

// isRemoved reports whether a backing directory has no name. It can still be opened by its file
// handle while any process has it open.
func isRemoved(dir volume.Dir) bool {
	var st unix.Stat_t
	return unix.Fstat(dir.FD, &st) == nil && st.Nlink == 0
}
