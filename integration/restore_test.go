package integration

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestRestore destroys a broker's disk and restores the uploaded data from the store alone. A real
// Kafka starts on the result, serves every restored record unchanged, and accepts new ones. A kill
// right after the startup loses nothing and causes no cold read.
func TestRestore(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fsStore(t), rig.Options{})
	f.up()
	f.produce(few)
	f.evict()
	uploaded, sums := f.uploadedUpTo("orders"), f.sums()
	restore := []string{"restore", "--config", f.Daemon.Config(), "--volume", f.status().Volume, "--take-ownership", "--topic-id", "orders=" + f.topicID("orders-0"), f.BackingDir}
	f.must(f.Broker.Kill())
	f.must(f.Daemon.Stop())
	f.wipe()
	t.Log(f.tierfs(restore...))

	f.up()
	if n := f.coldReads(); n > 0 {
		t.Errorf("the first start read %v chunks of remote segments", n)
	}
	f.must(f.Broker.Kill())
	before := f.fetched()
	f.must(f.Broker.Start(f.ctx))
	if n := f.fetched() - before; n > 0 {
		t.Errorf("a start after a kill read %v bytes from the store", n)
	}
	if now := restrict(f.sums(), sums); !maps.Equal(now, sums) {
		t.Errorf("segments have other bytes:\n%v\n%v", now, sums)
	}
	const more = 2400 // the client requires the topic to grow beyond its old end
	f.do("produce", "topic=orders", fmt.Sprint("records=", more), "batch=65536")
	if r := f.do("consume", "topic=orders", "compare=no"); r.Int("records") != uploaded+more {
		t.Errorf("%d uploaded records and %d later ones: read %v", uploaded, more, r)
	}
	f.evict()
	if !f.status().Owner {
		t.Error("the restored volume has no owner")
	}
	t.Log(f.tierfs("check", f.View()))
}

// sums returns the checksums of all sealed segments.
func (f *fixture) sums() map[string][sha256.Size]byte {
	f.t.Helper()
	all := map[string][sha256.Size]byte{}
	for path := range sealed(f.segments()) {
		content, err := os.ReadFile(filepath.Join(f.View(), path))
		f.must(err)
		all[path] = sha256.Sum256(content)
	}
	return all
}

// uploadedUpTo is how many records a topic has below the active segments of its partitions.
func (f *fixture) uploadedUpTo(topic string) (records int64) {
	f.t.Helper()
	last := map[string]int64{}
	for path := range f.segments() {
		var start int64
		if dir, name := filepath.Split(path); strings.HasPrefix(filepath.Base(dir), topic+"-") {
			_, err := fmt.Sscanf(name, "%d.log", &start)
			f.must(err)
			last[dir] = max(last[dir], start)
		}
	}
	for _, start := range last {
		records += start
	}
	return records
}

// topicID is Kafka's id of a partition's topic.
func (f *fixture) topicID(partition string) string {
	f.t.Helper()
	text, err := os.ReadFile(filepath.Join(f.View(), partition, "partition.metadata"))
	f.must(err)
	_, id, _ := strings.Cut(string(text), "topic_id: ")
	return strings.TrimSpace(id)
}

// wipe gives a broker whose mount is gone a new disk.
func (f *fixture) wipe() {
	f.t.Helper()
	entries, err := os.ReadDir(f.BackingDir)
	f.must(err)
	for _, e := range entries {
		f.must(os.RemoveAll(filepath.Join(f.BackingDir, e.Name())))
	}
}
