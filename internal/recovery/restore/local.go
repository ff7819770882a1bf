package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

// scanLocal reads the contents of the target directory, and the partitions that an interrupted run
// has created.
func (r *run) scanLocal(ctx context.Context) (err error) {
	r.local, err = activeSegments(r.Root)
	if err != nil {
		return err
	}
	r.named, r.hasShared, err = backing.Incarnations(ctx, r.Root)
	if err != nil {
		return err
	}
	identity, err := disk.ReadSmallFiles(r.Root, []string{metaFile, bucket.QuorumFile})
	if err != nil {
		return err
	}
	_, r.hasMeta = identity[metaFile]
	_, r.hasQuorum = identity[bucket.QuorumFile]
	if err := r.readEarlier(); err != nil {
		return err
	}
	staging, err := linux.Open(r.Root, path.Join(backing.StateDir, "restore"),
		unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(staging)
	r.seeded, err = activeSegments(staging)
	if err != nil {
		return err
	}
	r.aside = setAside(staging)
	for partition := range r.aside {
		r.seeded[partition] = 0
	}
	return nil
}

// inUse reports whether the directory already has a broker's partitions. If so, the restore
// recreates only lost or outdated parts.
func (r *run) inUse() bool { return len(r.local)+len(r.named)+len(r.completing) > 0 }

// restoresPartitions reports whether the run restores partitions. Otherwise it recreates only
// .tierfs.
func (r *run) restoresPartitions() bool { return !r.inUse() || r.Older || len(r.completing) > 0 }

// checkSameVolume returns an error if the directory is known to belong to another volume. The
// markers would not reveal that, because replicas use the same shared objects.
func (r *run) checkSameVolume() error {
	if !r.inUse() || len(r.completing) > 0 {
		return nil
	}
	id, identified, err := backing.IdentityOf(r.Root)
	switch {
	case err != nil:
		return err
	case identified && id.Name != r.Volume:
		return fmt.Errorf("the directory is volume %s, not %s; omit --volume, or use an empty directory; nothing was changed", id.Name, r.Volume)
	case identified || r.claims.attempted:
		return nil
	}
	meta, err := backing.ReadOptional(r.Root, metaFile) // without the file, no difference is found
	if err != nil {
		return err
	}
	if own, other := r.volume.Differs(meta); own != "" {
		return fmt.Errorf("volume %s has %s, but the directory's %s has %s; `tierfs restore --from STORE` lists the volumes; nothing was changed", r.Volume, own, metaFile, other)
	}
	return nil
}

// recoverRegistry finds the registry entries for the markers in the directory. It returns an error
// if the volume has no objects for one of their incarnations, because the directory then belongs to
// another volume.
func (r *run) recoverRegistry(ctx context.Context) error {
	r.registry = map[marker.Incarnation]bucket.Registration{}
	if len(r.completing) > 0 && !r.Older { // the earlier restore has written the registry
		return nil
	}
	_, identified, err := backing.IdentityOf(r.Root)
	if err != nil && r.Older {
		return err
	}
	identified = identified || r.origin.Older // the first run has checked the identity, and replaced it
	missing := 0
	one := ""
	for inc, at := range r.named {
		foreign, err := r.foreignMarker(at)
		if err != nil {
			return err
		}
		reg, ok, err := r.catalog.Registration(ctx, r.volume, inc, path.Dir(at), foreign)
		if err != nil {
			return err
		}
		switch {
		case ok:
			r.registry[inc] = reg
		case !r.Older || !identified || reg.Layout != layout.Iggy:
			// otherwise the topic has since been deleted
			missing++
			one = at
		}
	}
	if missing == 0 {
		return nil
	}
	return fmt.Errorf("volume %s in the store has no objects for %d of this directory's uploaded partitions "+
		"(%d in total), such as %s; check the volume name and the store; nothing was changed",
		r.Volume, missing, len(r.named), one)
}

// foreignMarker returns the marker in the file at, or nil if it has its directory's own incarnation.
func (o *Options) foreignMarker(at string) (foreign *marker.Marker, err error) {
	err = inDir(o.Root, path.Dir(at), func(dir int) error {
		rec, err := marker.Read(dir, path.Base(at))
		if state, _ := backing.ReadPartition(dir); state.ID() != rec.Incarnation {
			foreign = &rec
		}
		return err
	})
	return foreign, err
}

// checkpoint returns the offsets in one of the directory's checkpoint files. The map is empty if
// the file cannot be read or the directory has no partitions.
func (r *run) checkpoint(name string) map[layout.Partition]uint64 {
	if b, err := durable.ReadFile(r.Root, name, backing.MaxCheckpoint); err == nil && len(r.local) > 0 {
		if kept, err := layout.ParseCheckpoint(b); err == nil {
			return kept
		}
	}
	return map[layout.Partition]uint64{}
}

// findOwner determines the owner and mode of the directory as the broker sees it. The new files get
// that owner, and not root, to which a locked directory belongs.
func (r *run) findOwner() error {
	attr, known, err := backing.BrokerRootAttr(r.Root)
	if err != nil {
		return err
	}
	r.owner = attr
	switch {
	case known:
	case len(r.local) == 0:
		r.note("only root can access the directory, so the restored files belong to root. " +
			"If the broker has its own user, run `chown -R` on the directory after the restore")
	case attr.UID == 0:
		r.takeOwnerFromPartitions()
	}
	return nil
}

// takeOwnerFromPartitions uses the owner of an existing partition, and prefers one that is not root.
func (r *run) takeOwnerFromPartitions() {
	for at := range r.local {
		var st unix.Stat_t
		if linux.Stat(r.Root, at, &st) != nil {
			continue
		}
		r.owner = backing.RootAttr{Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid}
		if st.Uid != 0 {
			return
		}
	}
}

// seedOptions returns the options that give new files their owner and mode.
func (r *run) seedOptions() seed.Options {
	mode := cmp.Or(r.volume.FileMode, brokeruser.FilesOf(r.Root).Mode)
	return seed.Options{UID: int(r.owner.UID), GID: int(r.owner.GID), RootMode: r.owner.Mode, BrokerMode: mode}
}

// writeHousekeeping keeps the next mount from deleting as orphans the objects that this restore has
// left out, or that an older state does not know. If everything in the store was merged, no objects
// need that protection. Only seeded segments have new references to shared objects, so the mount
// must renew the references of the other segments.
func (r *run) writeHousekeeping(ctx context.Context) error {
	state, err := linux.Open(r.staging, backing.StateDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(state)
	h := backing.Housekeeping{Renew: r.inUse()}
	if r.journal.Partial || len(r.journal.Stopped) > 0 || (r.inUse() && !r.Older) {
		h.Taken, err = objstore.Clock(ctx, r.Store, r.Prefix)
		if err != nil {
			return err
		}
	} else if r.As == "" {
		h.Restored = r.journal.Began
	}
	if len(r.journal.Stopped)+len(r.completing) > 0 {
		if err := backing.WriteJSON(state, backing.StoppedFile, r.incomplete()); err != nil {
			return err
		}
	}
	if err := r.inheritBackup(state); err != nil {
		return err
	}
	return backing.WriteJSON(state, backing.HousekeepingFile, h)
}
