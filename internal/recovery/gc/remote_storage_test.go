package gc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// Replicas of a topic with Kafka's own remote storage begin at different local offsets. After the
// removal of either volume, the other one still shows that the log begins at offset 0.
func TestKafkaRemoteStorage(t *testing.T) {
	starts := map[string]uint64{"a": 10, "b": 20}
	for removed, kept := range map[string]string{"a": "b", "b": "a"} {
		synctest.Test(t, func(t *testing.T) {
			b := catalogtest.New(t)
			w := &world{b.Store, t, gc.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}}
			for name, start := range starts {
				r := b.Replica(name, int(start), 0)
				r.Files[bucket.LogStartFile] = []byte("0\n1\nt 0 0\n")
				l := r.Log("t-0")
				l.Start = start
				for base := start; base < 40; base += 10 {
					l.Upload(base, base+10)
				}
				r.PutManifests()
			}
			time.Sleep(time.Hour)
			w.remove(removed) // Kafka's remote storage has the offsets 10 to 19

			c, err := catalog.Open(t.Context(), catalog.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
			w.do(err)
			l, err := c.OpenLog(t.Context(), catalog.Partition{Name: "t-0", Volume: c.Volume(kept)})
			w.do(err)
			entry, needed := l.Kafka().CheckpointEntry(l.Start)
			w.same("the checkpoint entry", []any{entry, needed}, []any{0, true})
			w.same("the log", []uint64{l.Start, l.Next}, []uint64{starts[kept], 40})
			w.same("the last records", w.plan(kept).Lost, []catalog.Range{{Partition: "t-0", From: starts[kept], To: 39}})
		})
	}
}
