//go:build system

package restore

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// mustRunAlone runs a restore without a dry run, for a test that counts requests or makes a write
// fail.
func mustRunAlone(t *testing.T, o Options) Result {
	t.Helper()
	result, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// Objects that an interrupted run has left out after a gap are protected from the sweep, although
// the next run does not plan that partition again.
func TestResumedTruncation(t *testing.T) {
	b, dir, inc := lost(t, 1, time.Hour), t.TempDir(), marker.NewIncarnation()
	b.Segment("a-1", inc, 0, catalogtest.First)
	b.Segment("a-1", inc, 2*catalogtest.PerSegment, catalogtest.First)
	o := options(open(t, dir), b)
	o.Gaps = TruncateAtGaps
	crashAt(t, o, "plant:done")
	mustRun(t, o)
	if !unswept(t, dir) {
		t.Error("a sweep would delete what is behind the gap")
	}
}

// A restore's claim names no broker, but the broker's identity is still known afterwards. A voter
// does not get its identity back, in this or another directory, while a plain broker does, even
// without a manifest.
func TestBrokerAfterClaim(t *testing.T) {
	for _, tc := range []struct{ voter, elsewhere bool }{{true, false}, {true, true}, {false, false}} {
		b, dir := lost(t, 1, time.Hour), t.TempDir()
		if tc.voter {
			b.PutManifests(map[string][]byte{metaFile: []byte("node.id=7\n"), bucket.QuorumFile: []byte(`{"currentVoters":[{"voterId":7},{"voterId":8}]}`)})
		}
		o := options(open(t, dir), b)
		o.BrokerOnly = !tc.voter
		crashAt(t, o, "plant:done")
		if tc.elsewhere {
			dir = t.TempDir()
			o.Root, o.Explicit, o.TakeOver = open(t, dir), true, true
		}
		mustRun(t, o)
		if _, err := os.Stat(filepath.Join(dir, metaFile)); os.IsNotExist(err) != tc.voter {
			t.Errorf("%+v: %s: %v", tc, metaFile, err)
		}
	}
}
