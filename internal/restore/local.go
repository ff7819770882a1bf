package restore

import (
	"context"
	"errors"
	"fmt"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/inventory"
	"github.com/tierfs/tierfs/internal/plant"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// look finds out what is in the directory, and what an interrupted run has made.
func (r *run) look(ctx context.Context) (err error) {
	if r.local, err = activeSegments(r.Root); err != nil {
		return err
	}
	if r.named, r.form, err = source.Incarnations(ctx, r.Root); err != nil {
		return err
	}
	staging, err := sys.Open(r.Root, path.Join(source.StateDir, "restore"), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(staging)
	r.planted, err = activeSegments(staging)
	return err
}

// inUse reports whether the directory had a broker's partitions before: then only what is lost or older is made anew.
func (r *run) inUse() bool { return len(r.local)+len(r.named) > 0 }

// isThere reports whether a partition need not be planted: an interrupted run has done so, or the directory has it, and is not behind the store.
func (r *run) isThere(at string, last uint64) bool {
	if _, ok := r.planted[at]; ok {
		return true
	}
	if r.inUse() && !r.Older {
		return true
	}
	active, ok := r.local[at]
	return ok && last < active
}

// registration returns what the store says of an incarnation that a record in the directory names, at a path. Of one that has shared objects only, and no manifest, these say
// only the partition.
func (r *run) registration(c *inventory.Contents, inc marker.Incarnation, at string) (source.Registration, bool) {
	if reg, ok := c.Registry[inc]; ok {
		return reg, true
	}
	for _, reg := range c.Registry {
		if reg.Shared != "" && reg.Path == path.Dir(at) {
			reg.Prefix = source.PartitionKey(r.Prefix, r.Volume, reg.Path, inc)
			return reg, true
		}
	}
	return source.Registration{}, false
}

// explained returns an error if the volume in the store has none of the objects that records in the directory name: it is another one.
func (r *run) explained(c *inventory.Contents) error {
	missing, one := 0, ""
	for inc, at := range r.named {
		if _, ok := r.registration(c, inc, at); !ok {
			missing, one = missing+1, at
		}
	}
	if missing == 0 {
		return nil
	}
	return fmt.Errorf("volume %s in the store has nothing of %d of the %d partitions here that were uploaded (such as %s); is it the right volume, and the right store? nothing was changed",
		r.Volume, missing, len(r.named), one)
}

// checkpoint returns the offsets in a checkpoint of the directory, or none.
func (r *run) checkpoint(name string) map[layout.Partition]uint64 {
	if b, err := durable.ReadFile(r.Root, name, source.MaxCheckpoint); err == nil && len(r.local) > 0 {
		if kept, err := layout.ParseCheckpoint(b); err == nil {
			return kept
		}
	}
	return map[layout.Partition]uint64{}
}

// merged returns a checkpoint of the directory in which the planted partitions have new offsets. One that has none there, or one beyond its end, is left out.
func (r *run) merged(name string, ends, offsets map[layout.Partition]uint64) []byte {
	all := r.checkpoint(name)
	for p, end := range ends {
		delete(all, p)
		if offset, ok := offsets[p]; ok && offset <= end {
			all[p] = offset
		}
	}
	return plant.Checkpoint(all)
}

// keepRootAttr notes what the broker saw at the root, if the directory is closed and nothing says it any more: the owner of its partitions.
func (r *run) keepRootAttr() error {
	state, err := sys.Open(r.staging, source.StateDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	var kept source.RootAttr
	if source.ReadRootAttr(r.Root, &kept) == nil {
		return nil
	}
	for at := range r.local {
		var st unix.Stat_t
		if err := sys.Stat(r.Root, at, &st); err != nil {
			return err
		}
		return source.KeepRootAttr(r.Root, state, source.RootAttr{Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid})
	}
	return nil
}

// writeHousekeeping keeps the next mount from taking for orphans what this restore has left out, or what an older state does not know. Where all that the
// store has was merged, there is nothing to hold back. Only planted segments have new holds on shared objects: the mount renews those of the others.
func (r *run) writeHousekeeping(ctx context.Context) error {
	state, err := sys.Open(r.staging, source.StateDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	h := source.Housekeeping{Renew: r.inUse()}
	if r.journal.Partial || r.inUse() && !r.Older {
		if h.Taken, err = objstore.Clock(ctx, r.Store, r.Prefix); err != nil {
			return err
		}
	}
	return source.WriteJSON(state, source.HousekeepingFile, h)
}
