package gc_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/marker"
)

// deleteTopic replaces the manifest of a replica's only partition with a final manifest, which
// describes it under the given name. The objects of an attached topic have another name, too.
func (w *world) deleteTopic(r *catalogtest.Replica, name string) {
	w.t.Helper()
	r.PutManifests()
	key := w.keys(r.Name + "/.tierfs/manifest-")[0]
	b, _ := w.Bytes(key)
	m, err := bucket.DecodeManifest[bucket.Manifest](b)
	w.do(err)
	m.Path = name
	b, err = bucket.EncodeManifest(bucket.FinalManifest{
		Volume: r.Owner.Volume, Cluster: catalogtest.Cluster, Removed: time.Now(), Until: time.Now().Add(24 * time.Hour), Manifest: m,
	})
	w.do(err)
	w.put(bucket.FinalManifestKey(catalogtest.Prefix, r.Name, marker.NewIncarnation()), string(b))
	w.do(w.Delete(w.t.Context(), key))
	clear(r.Logs)
	time.Sleep(time.Minute)
}

// The plan names the records of every topic that can be attached, and not only of those that a
// restore of the volume returns.
func TestLostRecordsOfDeletedTopics(t *testing.T) {
	const first, second, third = "AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg", "AAAAAAAAAAAAAAAAAAAAAw"
	for _, private := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := catalogtest.New(t)
			w := &world{b.Store, t, gc.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}}
			v := b.Replica("v", 1, 0)
			v.Private, v.Topic = private, first
			v.Log("t-0").Upload(0, 10, 20).Tail(20, 25).Compacted = true
			v.Backup()
			w.deleteTopic(v, "t-0")
			v.Topic = second
			v.Log("t-0").Upload(0, 7).Compacted = true
			w.deleteTopic(v, "u-0")
			v.Topic = third
			v.Log("t-0").Upload(0, 5)
			v.PutManifests()
			time.Sleep(time.Hour)

			var lost []string
			for _, r := range w.plan("v").Lost {
				lost = append(lost, fmt.Sprint(r, " ", r.TopicID))
			}
			w.same("lost", lost, []string{"t-0: offsets 0 to 24 " + first, "t-0: offsets 0 to 4 " + third, "u-0: offsets 0 to 6 " + second})
			deleted := w.prepare(gc.Target{Cluster: catalogtest.Cluster}).DeletedTopics
			w.same("deleted", deleted, map[string]bool{first: true, second: true})
		})
	}
}

// A topic is deleted before or after a disk has failed. Another replica keeps it for a day, so the
// removal of the disk's volume loses only the tail that no other replica has stored.
func TestDeletedTopicOfAReplacedDisk(t *testing.T) {
	for _, deletedFirst := range []bool{false, true} {
		withLostCluster(t, 0, func(w *lostCluster) {
			old, other := w.bucket.Replica("old", 1, 0), w.bucket.Replica("other", 2, 0)
			old.Log("t-0").Upload(0, 10, 20).Tail(20, 25).Compacted = true
			other.Log("t-0").Upload(0, 7, 20).Compacted = true
			old.PutManifests()
			old.Backup()
			time.Sleep(time.Minute)
			if deletedFirst {
				w.deleteTopic(old, "t-0")
			}
			time.Sleep(time.Hour)
			w.deleteTopic(other, "t-0")
			other.PutManifests()
			w.same(fmt.Sprint("lost, if deleted first is ", deletedFirst), w.plan("old").Lost, "[t-0: offsets 20 to 24]")

			time.Sleep(24 * time.Hour)
			w.same("lost after the period", w.plan("old").Lost, "[t-0: offsets 0 to 24]")
		})
	}
}
