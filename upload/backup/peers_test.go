package backup_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/upload/backup"
)

// settled returns a cluster of three with three stored batches, the replica that uploads, and the
// others.
func settled(t *testing.T) (*world, *node, []*node) {
	w := newWorld(t, 3)
	w.rounds(2)
	w.run(3)
	first, others := w.uploader()
	w.wantStored(0, 3, first)
	w.wantStored(0, 3)
	return w, first, others
}

func TestAnotherReplicaStepsIn(t *testing.T) {
	for name, fail := range map[string]func(*world, *node){
		"dead":    func(_ *world, n *node) { n.down = true },
		"lagging": func(_ *world, n *node) { n.part().End = 0 }, // it fetches nothing more
	} {
		t.Run(name, func(t *testing.T) {
			w, first, _ := settled(t)
			fail(w, first)
			w.run(3)
			w.wantStored(0, 6)
			for range 5 { // from then on within one interval
				w.run(1)
				w.wantStored(0, len(w.log))
			}
		})
	}
}

// The segments of a dead replica can be removed while its index stays. The others then need their own
// copy of the records that they have not rolled yet.
func TestSegmentsOfADeadReplicaStopCounting(t *testing.T) {
	w, first, others := settled(t)
	p := first.part()
	p.Roll()
	p.Uploaded = p.End
	w.run(1)
	first.down = true
	w.rounds(10)
	w.wantStored(3, 4)
	w.rounds(10)
	w.wantStored(0, 3, others...)
}

func TestNoReplicaWaitsForAnUnmountedOne(t *testing.T) {
	w, first, _ := settled(t)
	w.commit(10)
	w.must(first.Finish(t.Context()))
	first.down = true
	w.wantStored(0, 4)
	w.run(1)
	w.wantStored(0, 5)
}

// The pieces of a replica that has moved away stay until another replica has the records.
func TestMovedReplica(t *testing.T) {
	w, first, others := settled(t)
	w.restart(first, func(o *backup.Options) { o.KeepDeleted = 15 * interval })
	delete(first.Partitions, name)
	for _, n := range others {
		n.down = true
	}
	w.rounds(10)
	w.wantStored(0, 3, first)
	for _, n := range others {
		n.down = false
	}
	w.run(3)
	w.wantStored(0, 6, others...)
	w.rounds(lagRounds - 3)
	w.wantStored(0, 3, first) // a copy of the bucket may lack the others' packs
	w.rounds(3)
	if p := w.index(first).Partitions; len(p) != 0 {
		t.Errorf("got %+v", p)
	}
}

func TestDisabledBackupHandsOver(t *testing.T) {
	w, first, others := settled(t)
	w.restart(first, func(o *backup.Options) { o.Disabled = true })
	for i := 0; !first.Status().Deleted; i++ {
		w.run(1)
		if i > 6 {
			t.Fatal("the tails were not deleted")
		}
		if got := slices.Compact(w.stored()); len(got) < len(w.log)-1 || got[0] != 0 {
			t.Fatalf("the store has the batches %v", got)
		}
	}
	w.wantStored(0, len(w.log), others...)
	if first.HasTails || slices.ContainsFunc(w.store.Keys(), func(key string) bool { return strings.HasPrefix(key, first.Location().Dir+"/") }) {
		t.Errorf("the flag is %v, and the keys are %v", first.HasTails, w.store.Keys())
	}
}

func TestWhoseTailsDoNotCount(t *testing.T) {
	for name, change := range map[string]func(*node){
		"a clone":         func(n *node) { n.ID.Clone = true },
		"another cluster": func(n *node) { n.ID.Cluster = "c2" },
		"another topic":   func(n *node) { n.part().TopicID = "t2" },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			other := w.nodes[1] // it has a round both before and after one of the two replicas
			change(other)
			w.rounds(2)
			w.run(3)
			w.wantStored(0, 3, other)
			w.wantStored(0, 3, w.nodes[0], w.nodes[2])
		})
	}
}

// After an unclean election, the dead leader's pieces count only up to where the logs differ.
func TestDivergedPeer(t *testing.T) {
	w, first, others := settled(t)
	first.down = true
	w.log, w.epoch = w.log[:1], 1
	for _, n := range others {
		n.part().Truncate(2)
	}
	w.run(3)
	w.wantStored(1, 4, others...)
}
