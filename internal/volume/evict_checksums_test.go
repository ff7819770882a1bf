package volume

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/status"
)

// An unverified segment is not evicted if the store lacks its block checksums, because it could not
// be read.
func TestUnverifiedSegmentWithoutChecksums(t *testing.T) {
	bubble(t, testUnverifiedSegmentWithoutChecksums)
}

func testUnverifiedSegmentWithoutChecksums(t *testing.T) {
	w := unverifiedWorld(t, damages["torn"])
	w.do(w.upload("t-0", 0))
	key, err := w.v.registry.Key(w.segment("t-0", 0).Record, bucket.SidecarSuffix)
	w.do(err)
	w.do(w.store.Delete(t.Context(), key))
	w.do(w.v.Owner.Check(t.Context()))
	w.wantRefused(w.evict("t-0", 0), status.ReasonLost)
	w.wantState("t-0", 0, Local)
	w.remote(0)
}
