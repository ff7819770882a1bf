//go:build ci

package recovery

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestRestore destroys a broker's disk and restores the uploaded data from the store alone. A real
// Kafka starts on the result, serves every restored record unchanged, and accepts new ones. A kill
// right after the startup loses nothing and causes no cold read.
func TestRestore(t *testing.T) {
	t.Parallel()
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{})
	f.MustUp()
	f.Produce(fixture.FewRecords)
	f.Evict()
	uploaded, checksums := uploadedUpTo(f, "orders"), segmentChecksums(f)
	restore := []string{"restore", "--config", f.Daemon.Config(), "--volume", f.Status().Volume, "--take-ownership", "--topic-id", "orders=" + topicIDOf(f, "orders-0"), f.BackingDir}
	f.Must(f.Broker.Kill())
	f.Must(f.Daemon.Stop())
	f.Wipe()
	t.Log(restoreUploaded(f, restore...))

	f.MustUp()
	if n := f.ColdReads(); n > 0 {
		t.Errorf("the first start read %v chunks of remote segments", n)
	}
	f.Must(f.Broker.Kill())
	before := f.Fetched()
	f.Must(f.Broker.Start(f.Ctx))
	if n := f.Fetched() - before; n > 0 {
		t.Errorf("a start after a kill read %v bytes from the store", n)
	}
	if now := fixture.Restrict(segmentChecksums(f), checksums); !maps.Equal(now, checksums) {
		t.Errorf("segments have other bytes:\n%v\n%v", now, checksums)
	}
	const more = 2400 // the client requires the topic to grow beyond its old end
	f.MustDo("produce", "topic=orders", fmt.Sprint("records=", more), "batch=65536")
	if r := f.MustDo("consume", "topic=orders", "compare=no"); r.Int("records") != uploaded+more {
		t.Errorf("%d uploaded records and %d later ones: read %v", uploaded, more, r)
	}
	f.Evict()
	if !f.Status().Owner {
		t.Error("the restored volume has no owner")
	}
	t.Log(f.Tierfs("check", f.View()))
}

// segmentChecksums returns the checksums of all sealed segments.
func segmentChecksums(f *fixture.Node) map[string][sha256.Size]byte {
	f.T.Helper()
	all := map[string][sha256.Size]byte{}
	for path := range fixture.Sealed(f.Segments()) {
		content, err := os.ReadFile(filepath.Join(f.View(), path))
		f.Must(err)
		all[path] = sha256.Sum256(content)
	}
	return all
}

// uploadedUpTo is how many records a topic has below the active segments of its partitions.
func uploadedUpTo(f *fixture.Node, topic string) (records int64) {
	f.T.Helper()
	last := map[string]int64{}
	for path := range f.Segments() {
		var start int64
		if dir, name := filepath.Split(path); strings.HasPrefix(filepath.Base(dir), topic+"-") {
			_, err := fmt.Sscanf(name, "%d.log", &start)
			f.Must(err)
			last[dir] = max(last[dir], start)
		}
	}
	for _, start := range last {
		records += start
	}
	return records
}
