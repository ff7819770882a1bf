package gc_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/marker"
)

// reformat gives a volume to the running cluster D, and returns the key of a replica that it keeps.
func (w *lostCluster) reformat(r *catalogtest.Replica) string {
	kept := r.FinalManifest("t-0", marker.NewIncarnation(), false)
	r.Owner.Broker = "cluster.id=D"
	r.Files = map[string][]byte{"meta.properties": []byte(r.Owner.Broker)}
	clear(r.Logs)
	r.PutManifests()
	r.Claim(0)
	w.publish(r, "D")
	return kept
}

// The volumes stay with all that their mounts manage, and lose the backup of their former cluster.
func TestClusterWasReformatted(t *testing.T) {
	withLostCluster(t, 2, func(w *lostCluster) {
		var kept []string
		for _, r := range w.replicas {
			kept = append(kept, w.reformat(r))
		}
		w.putPoint("D")
		gone := slices.Concat(w.keys("/tail-"), w.keys("/pack-"))
		stays := slices.Concat(w.segments(), w.keys("/manifest"), w.keys("/owner"), kept)

		p := w.prepare(w.target)
		w.same("plan", []any{len(p.Volumes), len(p.Reformatted), p.State, p.Refusal, p.Lost}, "[0 2 replaced <nil> [t-0: offsets 20 to 24]]")
		w.do(w.run(p))
		for _, key := range slices.Concat(gone, stays) {
			w.same(key+" exists", slices.Contains(w.Keys(), key), slices.Contains(stays, key))
		}
		notice := bucket.ClusterRemovalKey(catalogtest.Prefix, catalogtest.Cluster)
		w.same("the notice for the drill", w.keys(notice), []string{notice})

		// The mounts expire the replicas, and a further run has only the notice to delete.
		w.do(w.Delete(w.t.Context(), kept...))
		time.Sleep(time.Minute)
		p = w.prepare(w.target)
		w.same("objects of the next run", p.Objects, 0)
		w.do(w.run(p))
		w.same("the notice", w.keys(notice), none)
	})
}

// One broker has a new disk, and the other one was formatted in place.
func TestClusterWasPartlyReformatted(t *testing.T) {
	withLostCluster(t, 2, func(w *lostCluster) {
		w.reformat(w.replicas[0])
		references := w.refs("p/k-0")
		p := w.prepare(w.target)
		w.same("plan", []any{len(p.Volumes), len(p.Reformatted), p.State}, []any{1, 1, gc.MayBeInUse})
		w.do(w.run(p))
		w.same("keys of the lost disk, and of backups", slices.Concat(w.keys("k-1"), w.keys("/tail-"), w.keys("/pack-")), none)
		w.same("references of the volume that stays", w.refs("p/k-0"), references)
	})
}
