package backup_test

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/upload/backup"
)

// unsetBackup is the local state of a node whose settings lack backup.enabled.
type unsetBackup struct {
	began, lastExpiry time.Time
	ended             bool
}

func (u *unsetBackup) options(o *backup.Options) {
	o.Disabled = true
	o.Grace = &backup.Grace{
		Began: func() time.Time { return u.began },
		SetBegan: func(at time.Time) error {
			u.began = at
			return nil
		},
		LastExpiry: func() time.Time { return u.lastExpiry },
		Ended:      func() { u.ended = true },
	}
}

// wantDeletedSoon checks that a node deletes its tails after the rounds of the handover.
func (w *world) wantDeletedSoon(n *node, u *unsetBackup) {
	w.Helper()
	w.rounds(8)
	if !n.Status().Deleted || !u.ended || n.HasTails || len(w.packs()) > 0 {
		w.Errorf("the status is %+v, and the store has %v", n.Status(), w.store.Keys())
	}
}

const graceRounds = int(keepDeleted / interval)

// A restart neither ends the grace period nor begins it again.
func TestUnsetBackupKeepsTails(t *testing.T) {
	for name, change := range map[string]func(*node){
		"an existing topic": func(*node) {},
		"a deleted topic":   func(n *node) { clear(n.Partitions) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			n := w.nodes[0]
			w.run(3)
			change(n)
			w.rounds(1)

			var u unsetBackup
			for range 3 {
				w.restart(n, u.options)
				w.run(graceRounds / 3)
				w.wantStored(0, 3)
			}
			if until := n.Status().KeptUntil; !until.Equal(w.now.Add(interval)) || w.index(n).State != tail.Disabled {
				t.Errorf("at %v, the tails are kept until %v in the state %v", w.now, until, w.index(n).State)
			}
			w.wantDeletedSoon(n, &u)
		})
	}
}

// The settings may have lost a longer keep_deleted, which the final manifests still show.
func TestUnsetBackupOutlastsFinalManifests(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(3)

	u := unsetBackup{lastExpiry: w.now.Add(3 * keepDeleted)}
	w.restart(n, u.options)
	w.rounds(3*graceRounds - 1)
	w.wantStored(0, 3)
	w.wantDeletedSoon(n, &u)
}

// The history keeps its recorded end, although the settings no longer have its period.
func TestUnsetBackupKeepsHistory(t *testing.T) {
	w := newWorld(t, 1)
	k := w.keeper(w.nodes[0])
	w.run(3)
	k.retention()
	w.rounds(1)

	var u unsetBackup
	w.restart(k.node, u.options)
	w.rounds(period - 1)
	w.wantStored(0, 3)
	w.wantDeletedSoon(k.node, &u)
}

// The grace period begins again after the backup has run, also in a version that leaves the old time.
func TestUnsetBackupAfterAnotherRun(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(3)
	var u unsetBackup
	w.restart(n, u.options)
	w.run(2)

	w.restart(n, nil)
	w.rounds(2 * graceRounds)
	w.wantStored(0, 5)

	w.restart(n, u.options)
	w.rounds(graceRounds)
	w.wantStored(0, 5)
	w.wantDeletedSoon(n, &u)
}

// The other replicas do not rely on tails that no longer grow.
func TestUnsetBackupHandsOver(t *testing.T) {
	w, first, others := settled(t)
	w.restart(first, new(unsetBackup).options)
	w.run(6)
	w.wantStored(0, len(w.log), others...)
}
