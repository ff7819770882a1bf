package tier

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// A Tombstone is an upload whose objects are to be deleted.
type Tombstone struct {
	name string
	// Record has a size of 0 if only the tombstone's name says what it is of.
	Record marker.Record
	// Due is when the grace ends.
	Due time.Time

	inode handle.Handle // of one found at boot
	waits bool          // for a hole or a quarantine in its partition to go
}

// loadTombstones enters the tombstones on disk, at boot. Their grace goes on where it was,
// by the change time of the file; a clock that jumped can make it start anew, but
// never longer than one grace ahead.
func (v *Volume) loadTombstones() error {
	names, err := sys.Names(v.dirs.tombstones)
	if err != nil {
		return err
	}
	now := time.Now()
	for _, name := range names {
		rec, err := source.ParseUpload(name)
		if err != nil {
			v.log.Warn("unexpected file among the tombstones", "file", source.StateDir+"/tombstones/"+name)
			continue
		}
		var st unix.Stat_t
		if err := sys.Stat(v.dirs.tombstones, name, &st); err != nil {
			return err
		}
		age := now.Sub(time.Unix(st.Ctim.Unix()))
		due := now.Add(v.opt.DeleteGrace - min(max(age, 0), v.opt.DeleteGrace))
		v.mu.Lock()
		v.tombstones[name] = &Tombstone{name: name, Record: rec, Due: due}
		v.mu.Unlock()
		v.loadUnlinked(name)
	}
	return nil
}

// loadUnlinked notes the inode of a tombstone: that of a segment which was
// unlinked while it was remote is its marker, and a predecessor may have left it
// open. A tombstone that is no such record is the inode of no segment.
func (v *Volume) loadUnlinked(name string) {
	rec, err := marker.Read(v.dirs.tombstones, name)
	if err != nil {
		return
	}
	h, err := handle.At(v.dirs.tombstones, name)
	if err != nil {
		return
	}
	v.mu.Lock()
	v.unlinked[h] = nameless{state: Remote, rec: rec}
	v.tombstones[name].inode, v.tombstones[name].Record = h, rec
	v.mu.Unlock()
}

// rewritten makes an unlinked file local: it has bytes of its own again. Reads of its object that began before may still be
// under way, so that the grace begins anew. The caller holds the file's lock exclusively.
func (v *Volume) rewritten(f *File) {
	name := source.UploadFile(f.rec)
	f.state, f.rec = Local, marker.Record{}
	v.unretain(f)
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.unlinked, f.handle)
	if t := v.tombstones[name]; t != nil {
		t.Due = time.Now().Add(v.opt.DeleteGrace)
	}
}

// buried enters a tombstone that is durable on disk.
func (v *Volume) buried(rec marker.Record) {
	name := source.UploadFile(rec)
	v.mu.Lock()
	v.tombstones[name] = &Tombstone{name: name, Record: rec, Due: time.Now().Add(v.opt.DeleteGrace)}
	v.mu.Unlock()
	v.wakeRetirer()
}

// buryMarker makes a marker in a directory the tombstone of its upload: one
// rename, which needs no space and no store.
func (v *Volume) buryMarker(step string, dir int, marker string, rec marker.Record) error {
	err := v.step(step, func() error {
		err := sys.Rename(dir, marker, v.dirs.tombstones, source.UploadFile(rec), 0)
		if errors.Is(err, unix.ENOENT) { // an earlier try failed behind the rename
			var st unix.Stat_t
			if sys.Stat(v.dirs.tombstones, source.UploadFile(rec), &st) == nil {
				err = nil
			}
		}
		if err != nil {
			return err
		}
		if err := durable.SyncDir(v.dirs.tombstones); err != nil {
			return err
		}
		return durable.SyncDir(dir)
	})
	if err == nil {
		v.buried(rec)
	}
	return err
}

// buryCopy writes a tombstone beside a marker that stays for now.
func (v *Volume) buryCopy(step string, rec marker.Record) error {
	err := v.step(step, func() error { return marker.Write(v.dirs.tombstones, source.UploadFile(rec), rec) })
	if err == nil {
		v.buried(rec)
	}
	return err
}

// Tombstones lists the uploads that wait for their deletion.
func (v *Volume) Tombstones() []Tombstone {
	v.mu.RLock()
	defer v.mu.RUnlock()
	out := make([]Tombstone, 0, len(v.tombstones))
	for _, t := range v.tombstones {
		out = append(out, *t)
	}
	return out
}
