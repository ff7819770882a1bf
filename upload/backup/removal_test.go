package backup_test

import (
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// A partition that the broker removes while a round reads it is no failure of the backup.
func TestRemovalDuringRound(t *testing.T) {
	for label, remove := range map[string]func(*node){
		"removed":   func(n *node) { delete(n.Partitions, name) },
		"recreated": func(n *node) { n.Create(name, "t2", 0) },
	} {
		t.Run(label, func(t *testing.T) {
			w := newWorld(t, 1)
			n := w.nodes[0]
			w.run(1)

			n.part().Active().OnOpen = func() { remove(n) }
			w.commit(10)
			w.rounds(2)
			if s := n.Status(); s.Err != nil || s.Age != 0 || w.index(n).Partitions[0].Removed.IsZero() {
				t.Errorf("the status is %+v, and the index %+v", s, w.index(n))
			}
		})
	}
}

// staleTable is a volume that lists a partition whose directory is gone.
type staleTable struct{ *backuptest.Volume }

func (staleTable) Logs() ([]backup.Log, error) {
	return []backup.Log{{Name: "gone-0", Err: fs.ErrNotExist}}, nil
}

// The volume lists a directory for a moment after the broker's rename, but for good after a removal
// that has bypassed the mount.
func TestMissingDirectoryIsReportedInSecondRound(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.restart(n, func(o *backup.Options) { o.Volume = staleTable{n.Volume} })

	for round, want := range []error{nil, fs.ErrNotExist, fs.ErrNotExist} {
		if err := n.Round(t.Context()); !errors.Is(err, want) {
			t.Errorf("round %d: got %v, want %v", round, err, want)
		}
	}
}

// unlinkedLog is a volume whose segments an operator has removed.
type unlinkedLog struct{ *backuptest.Volume }

func (v unlinkedLog) Logs() ([]backup.Log, error) {
	logs, err := v.Volume.Logs()
	logs[0].Segments[0].Unlinked = true
	return logs, err
}

// A follower that truncates its log keeps a removed segment open for a minute, and a new leader uses its offsets.
func TestDiscardedUnlinkedSegmentIsNotStored(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.restart(n, func(o *backup.Options) { o.Volume = unlinkedLog{n.Volume} })
	w.run(1)

	w.commit(10)
	n.part().Epochs = append(slices.Clone(n.part().Epochs), kafka.Epoch{Epoch: 1, Start: 2})
	if err := n.Round(t.Context()); err == nil {
		t.Error("the round has no error")
	}
	w.wantStored(0, 1)
}
