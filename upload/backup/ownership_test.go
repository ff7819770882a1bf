package backup_test

import (
	"context"
	"errors"
	"testing"

	"github.com/tierfs/tierfs/upload/backup"
)

// blockedVolume is a volume that must not write to the store while err is set.
type blockedVolume struct {
	backup.Volume
	err error
}

func (v *blockedVolume) Prepare(context.Context) error { return v.err }

// A mount that gets its volume back does not rely on what it had stored before.
func TestAnotherOwnerHasDeletedTheTails(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	volume := &blockedVolume{Volume: n.Volume}
	w.restart(n, func(o *backup.Options) { o.Volume = volume })
	w.run(2)
	volume.err = errors.New("not the owner")
	if err := n.Round(t.Context()); !errors.Is(err, backup.ErrWaiting) {
		t.Fatal(err)
	}
	w.must(w.store.Delete(t.Context(), w.store.Keys()...))
	volume.err = nil
	w.rounds(1)
	w.wantStored(0, 2)
}
