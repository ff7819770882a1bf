package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/marker"
)

// refuseUnusable fails for a backing directory whose state must not be taken for damage: that of an
// unfinished restore, or of a later version.
func refuseUnusable(root int) error {
	if begun, _, err := backing.Restoring(root); begun || err != nil {
		return cmp.Or(err, backing.ErrUnfinished)
	}

	state, err := linux.Open(root, backing.StateDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil // the caller opens it too, and reports why it cannot
	}
	defer unix.Close(state)
	if _, err := backing.ReadFormat(state); errors.Is(err, backing.ErrNewerFormat) {
		return err
	}
	return nil
}

// checkState checks the files in .tierfs, and loads the registry.
func (c *checker) checkState() (err error) {
	s, err := backing.OpenState(c.Root)
	if errors.Is(err, fs.ErrNotExist) {
		return errNoState
	}
	if err != nil {
		return fmt.Errorf("%s: %w", backing.StateDir, err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	l := &directory{path: backing.StateDir, done: make(chan struct{})}
	defer func() { c.report(l) }()
	if err := c.loadRegistry(s, l); err != nil {
		return err
	}
	c.id = l.readIdentity(s)
	l.checkReadable(BadState, s.CheckFormat(), backing.StateDir+"/"+backing.FormatFile,
		"restore the file from a backup, or remove it if no newer version of tierfs has mounted the directory")
	l.checkReadable(BadState, s.ReadJSON(backing.HousekeepingFile, new(backing.Housekeeping)), backing.StateDir+"/"+backing.HousekeepingFile,
		"mount the volume, which replaces the file")
	c.epoch = l.readEpoch(s)
	l.checkReadable(BadState, s.ReadJSON(backing.RootFile, new(backing.RootAttr)), backing.StateDir+"/"+backing.RootFile,
		"restore the file from a backup, or remove it and set the mode and owner of the mount's root directory again")
	c.checkLocation(l)
	if err := c.checkRemoved(s, l); err != nil {
		return err
	}
	c.backup = c.locateBackup(s)
	for _, dir := range []string{backing.IntentsDir, backing.TombstonesDir} {
		if err := l.checkUploads(s, dir); err != nil {
			return err
		}
	}
	for _, dir := range c.Misplaced {
		l.found(Misplaced, dir, "is a broker log directory inside the backing directory, and is not tiered", "unmount, and mount that directory instead")
	}
	return nil
}

// checkRemoved reports the replicas that an operator has removed, and that are still missing.
func (c *checker) checkRemoved(s *backing.State, l *directory) error {
	entries, err := s.Entries(bucket.DeletedDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	all := history.LastRemovals{}
	for _, e := range entries {
		if m, err := s.FinalManifest(e.Name); err == nil { // a mount replaces a damaged one
			all.Add(&m)
		}
	}

	c.removed = all.Missing(c.Root)
	for _, at := range c.removed {
		l.foundf(RemovedFiles, at, history.MissingRemedy, "has lost files that the broker has not deleted; "+
			"the backup keeps the replica until %s", all[at].Until.UTC().Format(time.RFC3339))
	}
	return nil
}

// readIdentity returns the volume's identity. If a mount would refuse it, the result is zero, and there is a finding.
func (l *directory) readIdentity(s *backing.State) (id backing.Identity) {
	const at = backing.StateDir + "/" + backing.VolumeFile
	const remedy = "restore the file from a backup: it identifies the objects that belong to this volume"
	err := s.ReadJSON(backing.VolumeFile, &id)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.found(BadState, at, "is missing", remedy)
	case err != nil:
		l.checkReadable(BadState, err, at, remedy)
	case !id.Valid():
		l.found(BadState, at, "cannot be read: the id or the name is malformed", remedy)
	default:
		return id
	}
	return backing.Identity{}
}

// readEpoch returns the volume's claims. The result is zero if the file is missing, or has a finding.
func (l *directory) readEpoch(s *backing.State) (epoch backing.Epoch) {
	if err := s.ReadJSON(backing.EpochFile, &epoch); err != nil {
		l.checkReadable(BadState, err, backing.StateDir+"/"+backing.EpochFile, "remove the file and mount with --take-ownership")
		return backing.Epoch{}
	}
	return epoch
}

// checkLocation reports settings with which a mount would not own the volume.
func (c *checker) checkLocation(l *directory) {
	if c.Location == nil || c.epoch.Location == nil {
		return
	}
	const at, remedy = backing.StateDir + "/" + backing.EpochFile, "correct the settings: with these settings, a mount uploads and evicts nothing"
	recorded, now := *c.epoch.Location, *c.Location
	switch {
	case !recorded.Accepts(now):
		l.foundf(LocationMismatch, at, remedy, "records that the volume is at %s, not at %s", recorded, now)
	case !recorded.SameShared(now):
		l.foundf(LocationMismatch, at, remedy, "records that the volume shares objects below %q, not %q", recorded.Shared, now.Shared)
	}
}

// checkOwner reports an identity that is well-formed, but with which a mount would not find its objects. A
// mounted volume reports that in its status.
func (c *checker) checkOwner(ctx context.Context) error {
	id, epoch := c.id, c.epoch
	if !id.Valid() || !epoch.Claimed { // [checker.checkState] has reported a damaged file
		return nil
	}
	if c.Location == nil || (epoch.Location != nil && !epoch.Location.Accepts(*c.Location)) {
		return nil
	}

	key := bucket.OwnerKey(c.Location.Prefix, id.Name)
	_, content, err := objstore.ReadSmall(ctx, c.Store, key, bucket.MaxOwnerSize)
	if err != nil && !objstore.IsObjectFault(err) {
		return fmt.Errorf("read %s: %w", key, err)
	}

	const at, remedy = backing.StateDir + "/" + backing.VolumeFile, "restore the file from a backup, unless another disk has replaced this one"
	l := &directory{path: backing.StateDir}
	owner, err := bucket.ParseOwner(content)
	switch {
	case err == nil && owner.Volume != id.ID:
		l.foundf(BadState, at, remedy, "has the id %s, but %s names the volume %s", id.ID, key, owner.Volume)
	case err != nil && c.hasKeysOutside(id.Name):
		l.foundf(BadState, at, remedy, "has the name %s, but the volume's objects are under another", id.Name)
	}
	c.report(l)
	return nil
}

// hasKeysOutside reports whether the volume has registered keys of its own under another name.
func (c *checker) hasKeysOutside(name string) bool {
	for _, reg := range c.registry {
		if _, isUnder := reg.PrefixOf(name); !isUnder && !reg.Apart {
			return true
		}
	}
	return false
}

var errNoState = errors.New("the directory has no .tierfs/partitions: tierfs has never mounted it, or its state is lost")

// loadRegistry reads the registry entries of all incarnations.
func (c *checker) loadRegistry(s *backing.State, l *directory) error {
	c.registry = make(map[marker.Incarnation]bucket.Registration)
	const where = backing.StateDir + "/" + backing.PartitionsDir
	entries, err := s.Entries(backing.PartitionsDir)
	if errors.Is(err, fs.ErrNotExist) {
		return errNoState
	}
	if err != nil {
		return fmt.Errorf("%s: %w", where, err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name, durable.TempPrefix) {
			continue // an entry that is being written, or that a crash left
		}
		r, err := s.Registration(e.Name)
		inc, nameErr := marker.ParseIncarnation(e.Name)
		switch {
		case errors.Is(err, fs.ErrNotExist): // removed meanwhile
		case e.Type.IsDir():
			l.found(ForeignFile, where+"/"+e.Name, "is a directory where a regular file is expected", foreignFileFix(e.Type))
		case err != nil:
			l.foundf(BadRegistry, where+"/"+e.Name, rebuildRemedy, "cannot be read: %v", err)
		case nameErr == nil:
			c.registry[inc] = r
		}
	}
	return nil
}

// registration returns the registry entry of an incarnation. It falls back to the disk, because a
// mounted volume may have added the entry after the check began.
func (c *checker) registration(inc marker.Incarnation) (bucket.Registration, error) {
	if r, ok := c.registry[inc]; ok {
		return r, nil
	}
	s, err := backing.OpenState(c.Root)
	if err != nil {
		return bucket.Registration{}, err
	}
	defer s.Close()
	r, err := s.Registration(inc.String())
	if err == nil {
		c.registry[inc] = r
	}
	return r, err
}

// checkUploads checks the file names in the directory of intents or tombstones. It checks the
// content only of intents, because a tombstone may be a file that the broker still writes to.
func (l *directory) checkUploads(s *backing.State, dir string) error {
	entries, err := s.Entries(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s/%s: %w", backing.StateDir, dir, err)
	}
	for _, e := range entries {
		at := backing.StateDir + "/" + dir + "/" + e.Name
		switch {
		case strings.HasPrefix(e.Name, durable.TempPrefix):
		case !e.Type.IsRegular():
			l.found(ForeignFile, at, "is "+kindOf(e.Type)+" where a regular file is expected", "move it elsewhere")
		case !backing.IsUpload(e.Name):
			l.found(ForeignFile, at, "was not written by tierfs", "move it elsewhere")
		case dir == backing.IntentsDir:
			if _, err := s.Marker(dir + "/" + e.Name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				l.foundf(BadIntent, at, "no action is needed: the file name contains all that tierfs needs", "is not a valid upload intent: %v", err)
			}
		}
	}
	return nil
}
