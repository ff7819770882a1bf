//go:build nightly

package recovery

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
)

// TestRemoveAllAndUnmount runs rm -rf on a volume that has only tails, and ends the mount at once.
func TestRemoveAllAndUnmount(t *testing.T) {
	t.Parallel()
	unmount := (*fixture.Plain).Stop
	kill := func(p *fixture.Plain) {
		p.KillDaemon()
		p.AwaitOwner() // otherwise the unmount writes no last heartbeat, and the restore would wait for it
		p.Stop()
	}

	for name, c := range map[string]struct {
		partitions int
		end        func(*fixture.Plain)
	}{
		"40 partitions":   {40, unmount},
		"1000 partitions": {1000, unmount},
		"killed":          {40, kill},
	} {
		t.Run(name, func(t *testing.T) {
			store, link := fixture.FaultyStore(t)
			p := fixture.NamedPlain(t, store, "v", fixture.ClusterNamed("emptied"), 1, "[backup]\nenabled = true\n")
			log := writeTails(p, c.partitions)
			p.Mount()
			p.Eventually("the tails are stored", func() bool {
				indexes, err := store.Objects("/.tierfs/tail-", "")
				p.Must(err)
				return len(indexes) > 0
			})

			link.Bandwidth(0)
			link.Latency(30 * time.Millisecond)
			p.Must(link.Set(p.Ctx, proxy.Slow))
			fixture.RunIn(t, p.View(""), "rm -rf ./*")
			c.end(p)

			p.Must(link.Set(p.Ctx, proxy.Pass))
			out, err := p.Daemon.Do(p.Ctx, "restore", "--config", p.Daemon.Config(), "--volume", "v", "--broker-only", "--older", p.BackingDir)
			restored := 0
			for i := range c.partitions {
				got, _ := os.ReadFile(p.Path(fmt.Sprintf("t-%d/%s", i, backing.SegmentName(0)))) // a missing one is not counted
				if bytes.Equal(got, log) {
					restored++
				}
			}
			if restored != c.partitions || err != nil {
				t.Errorf("%d of %d partitions are restored: %v\n%.2000s", restored, c.partitions, err, out)
			}
		})
	}
}

// writeTails creates partitions that have only an active segment, and returns its content.
func writeTails(p *fixture.Plain, partitions int) []byte {
	log, _, end := segmenttest.Kafka(0, 2, 5, 100)
	var watermarks strings.Builder
	fmt.Fprintf(&watermarks, "0\n%d\n", partitions)
	for i := range partitions {
		dir := fmt.Sprintf("t-%d/", i)
		p.Must(os.Mkdir(p.Path(dir), 0o755))
		p.Write(dir+bucket.TopicFile, []byte("version: 0\ntopic_id: "+fixture.SourceTopicID))
		p.Write(dir+bucket.LeaderEpochFile, []byte("0\n1\n0 0\n"))
		p.Write(dir+backing.SegmentName(0), log)
		fmt.Fprintf(&watermarks, "t %d %d\n", i, end)
	}
	p.Write(bucket.WatermarkFile, []byte(watermarks.String()))
	return log
}
