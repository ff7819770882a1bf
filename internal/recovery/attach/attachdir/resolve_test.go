package attachdir

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// The source commits a transaction that the plan aborts, and the cleaner removes the previous values
// of its keys. The store lacks the marker, so the log still ends where the plan does.
func TestSourceCompactsAfterPlannedAbort(t *testing.T) {
	raw := catalogtest.New(t)
	r := raw.Replica("src", 1, 0)
	stored := r.Log("old-0")
	stored.Compacted = true
	stored.Sparse = true
	stored.Upload(0, 10, 20)
	r.PutManifests()
	l := queryLog(t, raw, catalog.Partition{Name: "old-0", TopicID: catalogtest.TopicID})
	current, err := l.CompactionDigest(t.Context(), 20)
	if err != nil || current == "" {
		t.Fatalf("the digest is %q: %v", current, err)
	}
	aborts := []attachplan.Transaction{{ProducerID: 9, FirstOffset: 15}}
	for name, test := range map[string]struct {
		planned attachplan.Partition
		want    error
	}{
		"an abort, planned before the pass": {attachplan.Partition{End: 20, Aborts: aborts}, errChanged},
		"an abort, planned after the pass":  {attachplan.Partition{End: 20, Aborts: aborts, Compaction: current}, nil},
		"a commit, planned before the pass": {attachplan.Partition{End: 20, Commits: aborts}, nil},
	} {
		if err := checkCompaction(t.Context(), l, &test.planned); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

// A replica that has copied a compacted log has the cleaner's output in its tail.
func TestLimitInACleanedTail(t *testing.T) {
	for name, test := range map[string]struct {
		clean    func(batch []byte) []byte // changes the batch at offset 12
		end      uint64
		wantLoss bool
	}{
		"complete":                {func(b []byte) []byte { return b }, 15, false},
		"a missing batch":         {func([]byte) []byte { return nil }, 15, true},
		"a missing last batch":    {func([]byte) []byte { return nil }, 13, true},
		"a missing later batch":   {func([]byte) []byte { return nil }, 12, false},
		"nothing follows the end": {func([]byte) []byte { return nil }, 20, false},
		"an empty batch": {func(b []byte) []byte {
			const recordCountAt, headerSize = 57, 61
			clear(b[recordCountAt:headerSize])
			segmenttest.KafkaSeal(b[:headerSize])
			return b[:headerSize]
		}, 15, true},
	} {
		t.Run(name, func(t *testing.T) {
			raw := catalogtest.New(t)
			replica := raw.Replica("src", 1, 0)
			stored := replica.Log("old-0")
			stored.Compacted = true
			stored.Upload(0, 10)
			stored.Pieces = [][]byte{slices.Concat(stored.Batches(10, 12), test.clean(stored.Batches(12, 13)), stored.Batches(13, 20))}
			replica.PutManifests()
			replica.Backup()
			l := queryLog(t, raw, catalog.AttachQuery{Partition: catalog.Partition{Name: "old-0", TopicID: catalogtest.TopicID}, IncludeRemoved: true, End: test.end})
			r, err := Resolve(t.Context(), l, time.Time{})
			if err != nil || r.End != test.end || (len(r.Losses) > 0) != test.wantLoss {
				t.Errorf("the range ends at %d, with the losses %q: %v", r.End, r.Losses, err)
			}
		})
	}
}

func queryLog(t *testing.T, raw *catalogtest.Bucket, q catalog.Query) *catalog.Reader {
	t.Helper()
	c, err := catalog.Open(t.Context(), catalog.Options{Store: bucket.Plain(raw.Store), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
	if err != nil {
		t.Fatal(err)
	}
	l, err := c.OpenLog(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return l
}
