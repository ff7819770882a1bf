package tier

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/tierfs/tierfs/internal/source"
)

// Housekeeping returns what the source remembers of its comparisons with the store. A file that cannot be read counts as none: they
// begin anew, but nothing is swept that was there before.
func (v *Volume) Housekeeping() source.Housekeeping {
	v.owner.keeping.Lock()
	defer v.owner.keeping.Unlock()
	return v.loadHousekeeping()
}

func (v *Volume) loadHousekeeping() (h source.Housekeeping) {
	err := source.ReadJSON(v.dirs.base, source.HousekeepingFile, &h)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return h
	}
	v.log.Warn("cannot read the housekeeping state; housekeeping starts over", "err", err)
	return source.Housekeeping{Taken: time.Now(), Renew: true}
}

// NoteHousekeeping changes what the source remembers, durably.
func (v *Volume) NoteHousekeeping(change func(*source.Housekeeping)) error {
	v.owner.keeping.Lock()
	defer v.owner.keeping.Unlock()
	h := v.loadHousekeeping()
	change(&h)
	return v.step("housekeeping:note", func() error { return source.WriteJSON(v.dirs.base, source.HousekeepingFile, h) })
}

// noteTaken keeps, before a claim that only an operator can justify, that the store may have objects which this source does not
// know. The caller holds asking.
func (v *Volume) noteTaken(ctx context.Context) error {
	now, err := v.storeTime(ctx)
	if err == nil {
		err = v.NoteHousekeeping(func(h *source.Housekeeping) { h.Taken, h.Renew = now, true })
	}
	if err != nil {
		return fmt.Errorf("record the takeover of the volume: %w", err)
	}
	v.renew.Store(true)
	return nil
}
