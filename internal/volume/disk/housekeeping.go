package disk

import (
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
)

// Housekeeping serializes access to the file with the state of the volume's comparisons with
// the store.
type Housekeeping struct {
	stateDir int // a descriptor that belongs to the volume
	step     backing.StepFunc
	log      *slog.Logger

	mu sync.Mutex // held while the file is read or written; taken before the segment table's lock
}

// Read returns the state. If the file is unreadable, the comparisons start over as after a
// takeover, so that no object that exists now is ever collected as an orphan.
func (k *Housekeeping) Read() backing.Housekeeping {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.readLocked()
}

func (k *Housekeeping) readLocked() (h backing.Housekeeping) {
	err := backing.ReadJSON(k.stateDir, backing.HousekeepingFile, &h)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return h
	}
	k.log.Warn("cannot read the housekeeping state; housekeeping starts over", "err", err)
	return backing.Housekeeping{Taken: time.Now(), Renew: true}
}

// Update changes the state durably.
func (k *Housekeeping) Update(change func(*backing.Housekeeping)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := k.readLocked()
	change(&h)
	return k.step("housekeeping:note", func() error {
		return backing.WriteJSON(k.stateDir, backing.HousekeepingFile, h)
	})
}
