//go:build system

package attachdir

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A plan is made for a compacted log that ends at offset 25, in the tail. The source then changes.
func TestSourceCompacts(t *testing.T) {
	type stored struct {
		from, next uint64
		removed    uint64 // how many of its first records the cleaner has removed
	}
	before := []stored{{0, 10, 3}, {10, 20, 0}}
	for name, test := range map[string]struct {
		after   []stored
		refused bool
	}{
		"it only grows":                   {append(slices.Clone(before), stored{20, 30, 0}), false},
		"it compacts without new records": {[]stored{{0, 10, 5}, {10, 25, 0}}, false},
		"it compacts a planned segment":   {[]stored{{0, 10, 5}, {10, 20, 0}, {20, 30, 0}}, true},
		"it compacts the planned tail":    {append(slices.Clone(before), stored{20, 30, 1}), true},
		"it empties a planned segment":    {[]stored{{0, 10, 3}, {20, 30, 0}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			sourceWith := func(segments []stored, tail ...uint64) *broker {
				bkt := catalogtest.New(t)
				r := bkt.Replica("src", 1, 0)
				l := r.Log("old-0")
				l.Compacted, l.Contiguous, l.Snapshot = true, true, catalogtest.EmptySnapshot()
				for _, s := range segments {
					content := l.Batches(s.from+s.removed, s.next)
					rec := l.Store(s.from, s.next-1, content, map[string][]byte{bucket.SnapshotSuffix: l.Snapshot})
					metadata := catalogtest.MetadataOf(rec)
					metadata[bucket.CompactedKey] = bucket.CompactedValue(s.removed > 0)
					bkt.Object(l.Key(rec, bucket.LogSuffix), content, metadata)
				}
				r.PutManifests()
				if tail != nil {
					l.Pieces = [][]byte{l.Batches(tail[0], tail[1])}
					r.Backup()
				}
				return &broker{t: t, store: bkt.Store, prefix: catalogtest.Prefix, cluster: catalogtest.Cluster}
			}
			plan, r := sourceWith(before, 20, 25).plan("old", catalogtest.TopicID, "fresh", time.Time{})
			if r.End != 25 || r.Compaction == "" {
				t.Fatalf("resolved %+v", r)
			}
			target := (&broker{store: sourceWith(test.after).store, name: "a", cluster: "fresh", node: 1}).format(t).start()
			if !test.refused {
				target.prepare(plan)
			} else if why := target.refusal(plan); !strings.Contains(why, "was compacted") || target.has("new-0") {
				t.Errorf("refused: %s", why)
			}
		})
	}
}
