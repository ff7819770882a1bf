//go:build nightly

package tiering

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// TestCompactTopicLargerThanTheDisk turns compaction on for an evicted topic that is larger than the
// disk. All keys are unique, so the log cleaner writes every record to the disk again, as fast as it
// can. The daemon restarts during that pass.
func TestCompactTopicLargerThanTheDisk(t *testing.T) {
	t.Parallel()
	for _, backup := range []bool{false, true} {
		t.Run(fmt.Sprint("backup=", backup), func(t *testing.T) {
			t.Parallel()
			compactTopicLargerThanTheDisk(t, backup)
		})
	}
}

func compactTopicLargerThanTheDisk(t *testing.T, backup bool) {
	const rounds, perRound = 5, 4000 // 40 MB in each round
	small := filepath.Join(disktest.Mount(t, disktest.Ext4, 160<<20, ""), "data")
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{
		BackingDirs: map[int]string{0: small}, Connect: backup,
		Settings: fmt.Sprintf("[backup]\nenabled = %v\ninterval = \"2 s\"\n", backup),
		Broker:   map[string]string{"log.cleaner.backoff.ms": "200"},
	})
	f.MustUp()
	f.MustDo("create", "topic=other")
	f.MustDo("create", "topic=large", "partitions=1", "min=8000", "max=12000", "config.segment.bytes=4194304")
	for range rounds {
		f.MustDo("produce", "topic=large", fmt.Sprint("records=", perRound), "batch=65536")
		f.Evict()
	}

	f.MustDo("alter", "topic=large", "config.cleanup.policy=compact,delete", "config.min.cleanable.dirty.ratio=0.01")
	mustBeOnline := func() {
		f.CheckOnline()
		if t.Failed() {
			t.FailNow()
		}
	}
	warns := func() bool {
		mustBeOnline()
		result, err := f.Daemon.Run(f.Ctx, "status", "--json", f.View())
		f.Must(err)
		return strings.Contains(result.Stdout, `"compacted-evicted"`)
	}
	f.Eventually("the status reports the last resort", func() (bool, error) { return warns(), nil })
	f.Tierfs("reload", "--restart", f.View())

	f.Eventually("the topic is cleaned", func() (bool, error) {
		mustBeOnline()
		if r := f.MustDo("produce", "topic=other", "records=1"); r.Int("acked") != 1 {
			t.Fatalf("produced %v during the pass", r)
		}
		text, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
		return strings.Contains(string(text), "large 0 "), err
	})
	if !warns() {
		t.Error("the restart has ended the warning")
	}

	f.Must(f.DropPages())
	if r := f.MustDo("consume", "topic=large"); r.Int("records") != rounds*perRound {
		t.Errorf("consumed %v", r)
	}
	f.CheckOnline()
}
