package deletion

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// Load queues the tombstones on disk. Each grace period continues from the file's change time. A
// clock jump can restart a grace period, but cannot make it end more than one period from now. It
// cannot shorten one either; see [Queue.awaitClocks].
//
// A tombstone that contains a marker may be the inode of a remote segment that the broker unlinked
// and still has open. Load calls found for each such inode.
func (q *Queue) Load(found func(inode linux.Handle, rec marker.Marker)) error {
	dir := q.opt.Dir
	gracePeriod := q.opt.Grace
	names, err := linux.Names(dir)
	if err != nil {
		return err
	}
	now := time.Now()
	for _, name := range names {
		rec, err := backing.ParseUpload(name)
		if err != nil {
			q.opt.Log.Warn("unexpected file among the tombstones", "file", backing.StateDir+"/tombstones/"+name)
			continue
		}
		var st unix.Stat_t
		if err := linux.Stat(dir, name, &st); err != nil {
			return err
		}
		changed := time.Unix(st.Ctim.Unix())
		age := now.Sub(changed)
		t := Tombstone{name: name, Record: rec, Due: now.Add(gracePeriod - min(max(age, 0), gracePeriod)), uncertain: true}
		t.graceEnd, t.loaded = changed.Add(gracePeriod), now
		if rec, err := marker.Read(dir, name); err == nil {
			if inode, err := linux.HandleAt(dir, name); err == nil {
				t.Record = rec
				t.inode = inode
				found(inode, rec)
			}
		}
		q.put(t)
	}
	return nil
}

// awaitClocks postpones a loaded tombstone that is due until all clocks have reached the end of its
// grace period, or a whole period has passed since it was loaded. The caller holds q.mu.
func (q *Queue) awaitClocks(t *Tombstone, now time.Time) {
	limit := t.loaded.Add(q.opt.Grace)
	needsCheck := q.opt.Clock != nil && !t.Due.After(now) && now.Before(limit)
	if needsCheck && q.opt.Clock.Earliest().Before(t.graceEnd) {
		t.Due = slices.MinFunc([]time.Time{q.opt.Clock.Deadline(t.graceEnd), limit}, time.Time.Compare)
	}
}

// MoveMarker runs [MoveMarker] as the durable step with this name, and queues the tombstone.
func (q *Queue) MoveMarker(step string, dir int, name string, rec marker.Marker) error {
	err := q.addAfter(step, rec, func(tombstone string) error { return MoveMarker(dir, name, q.opt.Dir, tombstone) })

	wasIntent := name == backing.UploadFile(rec) // other markers have the name of their segment
	if wasIntent {
		q.update(name, func(t *Tombstone) { t.uncertain, t.absent = true, true })
	}
	return err
}

// MoveMarker durably turns the marker file name in dir into the file tombstone in the directory
// tombstones. It takes a single rename, and so works on a full disk.
func MoveMarker(dir int, name string, tombstones int, tombstone string) error {
	err := linux.Rename(dir, name, tombstones, tombstone, 0)
	if errors.Is(err, unix.ENOENT) { // an earlier attempt may have failed after the rename
		var st unix.Stat_t
		if linux.Stat(tombstones, tombstone, &st) == nil {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	if err := durable.SyncDir(tombstones); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// CopyMarker durably writes a tombstone for an upload whose marker file stays in place for now.
func (q *Queue) CopyMarker(step string, rec marker.Marker) error {
	return q.addAfter(step, rec, func(name string) error { return marker.Write(q.opt.Dir, name, rec) })
}

// AddOrphan durably writes an empty tombstone, for an upload that is known only by its keys.
func (q *Queue) AddOrphan(rec marker.Marker) error {
	return q.addAfter("sweep:tombstone", rec, func(name string) error {
		return durable.WriteFile(q.opt.Dir, name, nil, 0o600)
	})
}

// addAfter runs write as a durable step, and queues the tombstone if the step succeeds.
func (q *Queue) addAfter(step string, rec marker.Marker, write func(name string) error) error {
	err := q.opt.Step(step, func() error { return write(backing.UploadFile(rec)) })
	if err == nil {
		q.Add(rec)
	}
	return err
}

// Inode returns the inode of an upload's tombstone. It fails with ENOENT if there is no tombstone.
func (q *Queue) Inode(rec marker.Marker) (linux.Handle, error) {
	return linux.HandleAt(q.opt.Dir, backing.UploadFile(rec))
}

// Rewrite durably replaces an upload's tombstone with a new inode, and keeps its due time. If the
// collector has removed the tombstone in the meantime, Rewrite queues it again.
func (q *Queue) Rewrite(step string, rec marker.Marker) error {
	name := backing.UploadFile(rec)
	err := q.opt.Step(step, func() error { return marker.Write(q.opt.Dir, name, rec) })
	if err == nil && !q.update(name, func(*Tombstone) {}) {
		q.Add(rec)
	}
	return err
}

// Remove drops a listed tombstone from memory and then from the disk. In the opposite order, a
// tombstone that is written again in between would stay on disk without being queued. If the file
// cannot be removed, the tombstone stays queued.
func (q *Queue) Remove(t Tombstone) error {
	q.mu.Lock()
	queued := q.tombstones[t.name]
	delete(q.tombstones, t.name)
	q.mu.Unlock()

	err := q.opt.Step("retire:tombstone", func() error { return durable.Unlink(q.opt.Dir, t.name) })
	if err == nil || errors.Is(err, unix.ENOENT) { // two collections may remove the same tombstone
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if queued != nil && q.tombstones[t.name] == nil {
		q.tombstones[t.name] = queued
	}
	return err
}
