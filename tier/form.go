package tier

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// form says which earlier versions refuse the volume: they cannot read every segment that later ones upload. See [source.Form].
type form struct {
	mu  sync.Mutex   // held while the file is changed
	now atomic.Int32 // a source.Form
}

func (f *form) load() source.Form { return source.Form(f.now.Load()) }

// refuseBefore makes sure, durably, that versions which do not know a form refuse the volume, and do not take the mount over.
func (v *Volume) refuseBefore(need source.Form) error {
	v.form.mu.Lock()
	defer v.form.mu.Unlock()
	if v.form.load() >= need {
		return nil
	}
	v.tellForm(need)
	if err := v.step("volume:form", func() error { return source.RaiseForm(v.dirs.base, need) }); err != nil {
		return fmt.Errorf("raise the volume's format version: %w", err)
	}
	v.form.now.Store(int32(need))
	switch need {
	case source.CloneForm:
		v.log.Info("the volume is a clone, which earlier versions of tierfs do not support; they refuse to mount the volume from now on")
	case source.SharedForm:
		v.log.Info("the volume now shares objects with other volumes, which earlier versions of tierfs do not support; " +
			"they refuse to mount the volume from now on")
	default:
		v.log.Info("the volume now has segments that tierfs 0.1.0 cannot read; that version refuses to mount the volume from now on")
	}
	return nil
}

// tellForm tells who keeps the mount which versions must not take it over.
func (v *Volume) tellForm(form source.Form) {
	if form > source.FirstForm && v.opt.RefuseOlder != nil {
		v.opt.RefuseOlder()
	}
	if form >= source.SharedForm && v.opt.RefuseUnshared != nil {
		v.opt.RefuseUnshared()
	}
}

// loadForm notes which form the identity has, and says so.
func (v *Volume) loadForm() error {
	form, err := source.ReadForm(v.dirs.base)
	if err != nil {
		return err
	}
	v.form.now.Store(int32(form))
	v.tellForm(form)
	if v.isClone() {
		return v.refuseBefore(source.CloneForm)
	}
	return nil
}

// restoreForm refuses older versions again if the identity came back from a backup, or was written anew from the names
// in the store: a record that they do not know is there.
func (v *Volume) restoreForm(need source.Form) {
	if err := v.refuseBefore(need); err != nil {
		v.log.Warn("cannot raise the volume's format version; an earlier version of tierfs would mount this volume and quarantine segments", "err", err)
	}
}

// formOfUpload is the form that a volume needs before it has the record. old: the first release cannot read the segment's message format.
func formOfUpload(rec marker.Record, old bool) source.Form {
	if old {
		return max(source.FormOf(rec), source.FlagsForm)
	}
	return source.FormOf(rec)
}
