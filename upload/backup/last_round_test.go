package backup_test

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/upload/backup"
)

// removedTopic is a cluster whose brokers keep the files of the replicas that they remove.
type removedTopic struct {
	*world
	files    map[*node][]backup.Log
	deleted  bool // Kafka confirms the deletion
	unlinked bool
}

func newRemovedTopic(t *testing.T, nodes int) *removedTopic {
	r := &removedTopic{world: newWorld(t, nodes), files: map[*node][]backup.Log{}}
	for _, n := range r.nodes {
		r.restartNode(n)
	}
	return r
}

func (r *removedTopic) restartNode(n *node) {
	confirm := func(_ context.Context, topics map[string]string) ([]string, error) {
		if !r.deleted {
			return nil, nil
		}
		return slices.Collect(maps.Keys(topics)), nil
	}
	logs := func() []backup.Log { return slices.Clone(r.files[n]) }
	r.restart(n, func(o *backup.Options) { o.Deletions = &backup.Deletions{Logs: logs, Confirm: confirm} })
}

// remove appends batches that no checkpoint has, and that are still in the kernel. It then removes all replicas.
func (r *removedTopic) remove(batches int) {
	for _, n := range r.nodes {
		n.part().Active().Dirty = 1
	}
	for range batches {
		r.commit(10)
	}

	for _, n := range r.nodes {
		n.part().Watermark = 0
		logs, err := n.Logs()
		r.must(err)
		for i, s := range logs[0].Segments {
			logs[0].Segments[i].Open = func(ctx context.Context) (backup.File, error) {
				if r.unlinked {
					return nil, fs.ErrNotExist
				}
				return s.Open(ctx)
			}
		}
		r.files[n] = logs
		delete(n.Partitions, name)
	}
}

// wantCopies checks how often the store has each batch.
func (r *removedTopic) wantCopies(copies ...int) {
	r.Helper()
	got := make([]int, len(r.log))
	for _, i := range r.stored() {
		got[i]++
	}
	if !slices.Equal(got, copies) {
		r.Errorf("the store has the batches %v times, want %v", got, copies)
	}
}

func TestLastRound(t *testing.T) {
	r := newRemovedTopic(t, 3)
	r.rounds(3) // the volumes find each other
	r.run(2)
	r.rounds(1) // all of them see the last upload
	r.remove(2)
	r.deleted = true

	// No replica repeats what another had stored, although that one's index calls the replica removed.
	r.rounds(3)
	r.wantCopies(1, 1, 3, 3)
	for _, n := range r.nodes {
		if p := r.index(n).Partitions[0]; p.Removed.IsZero() || p.Watermark != 8 || !p.Final || n.OpenFiles != 0 {
			t.Errorf("%s has %d open files, and the entry %+v", n.ID.Name, n.OpenFiles, p)
		}
	}
}

func TestLastRoundOnlyAfterKafkaConfirms(t *testing.T) {
	r := newRemovedTopic(t, 1)
	r.run(1)
	r.remove(1)
	r.rounds(2)
	r.wantCopies(1, 0)
	if p := r.index(r.nodes[0]).Partitions[0]; p.Final {
		t.Errorf("without a last round, the entry is %+v", p)
	}

	r.deleted = true
	r.restartNode(r.nodes[0])
	r.rounds(1)
	r.wantCopies(1, 1)
}

func TestLastRoundOfATopicWithoutARound(t *testing.T) {
	r := newRemovedTopic(t, 1)
	r.remove(2)
	r.deleted = true
	r.nodes[0].Create(name, "t2", 0) // a client has created it again
	r.rounds(1)
	r.wantCopies(1, 1)
}

func TestLastRoundSkipsWhatTheCleanerHasChanged(t *testing.T) {
	r := newRemovedTopic(t, 1)
	r.run(1)
	r.remove(2)
	r.files[r.nodes[0]][0].Cleaned = 4
	r.deleted = true
	r.rounds(1)
	r.wantCopies(1, 0, 0)
}

// The index has the end of the log, from which a reader learns what is missing.
func TestLastRoundInAnOutage(t *testing.T) {
	r := newRemovedTopic(t, 1)
	n := r.nodes[0]
	r.run(1)
	r.remove(2)
	r.deleted = true

	r.store.SetHook(func(context.Context, string, string) error { return errDown })
	if err := n.Round(t.Context()); !errors.Is(err, errDown) {
		t.Fatalf("the round returned %v", err)
	}
	r.unlinked = true
	r.files = nil
	r.store.SetHook(nil)

	r.rounds(1)
	r.wantCopies(1, 0, 0)
	if p := r.index(n).Partitions[0]; p.Watermark != 6 {
		t.Errorf("the entry is %+v", p)
	}
}
