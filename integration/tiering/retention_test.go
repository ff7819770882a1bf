//go:build nightly

package tiering

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestIngestBeatsUpload produces faster than the store accepts uploads, with so little retention
// that segments are deleted before they are uploaded.
func TestIngestBeatsUpload(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	f := fixture.NewNode(t, store, rig.Options{Binary: fixture.RaceBinary, Settings: "[retention]\ndelete_grace = \"1 s\"\n"})
	f.MustUp()
	p.Bandwidth(uploadWindow * (64 << 10)) // 16 s for each segment of a window
	f.Must(p.Set(f.Ctx, proxy.Slow))
	f.MustDo("create", "topic=burst", "config.segment.bytes=1048576", "config.retention.bytes=2097152")
	r := f.MustDo("produce", "topic=burst", "records=48000")
	const retained = 3
	f.Eventually("the broker deletes the oldest", func() (bool, error) {
		return sealedOf(f, "burst")["burst-0/"] <= retained, nil
	})
	early := countPutSegments(p)
	f.Must(p.Set(f.Ctx, proxy.Pass))
	f.Eventually("the newest are in the store", func() (bool, error) {
		return reaches(countUploaded(f, "burst"), sealedOf(f, "burst")), nil
	})
	awaitExactStore(f)
	inOrder(t, p, "burst")
	put := countPutSegments(p)
	if n := int(r.Int("bytes") >> 20); put >= n {
		t.Errorf("%d of %d segments were put, although the broker was to delete some of them first", put, n)
	}
	if late := put - early; late > retained+uploadWindow {
		t.Errorf("%d segments were put after the deletion; want at most the retained ones and one window", late)
	}
	t.Logf("of %d MiB %d segments were put, %d of them before the deletion", r.Int("bytes")>>20, put, early)
	for _, bad := range []string{"level=ERROR", "upload failed", "left alone", "skipping the upload", "leaving it in place"} {
		if strings.Contains(f.Daemon.Log().Text(), bad) {
			t.Errorf("tierfs said %q:\n%s", bad, f.Daemon.Log().Tail(20))
		}
	}
	f.Evict()
	f.Must(f.DropPages())
	if r := f.MustDo("consume", "topic=burst", "from=start"); r.Int("records") == 0 || r.Int("records") == 48000 {
		t.Errorf("consumed %v", r)
	}
	f.CheckOnline()
}

// countPutSegments returns the number of segments for which the proxy has seen an upload.
func countPutSegments(p *proxy.Proxy) int {
	put := map[string]bool{}
	for _, r := range p.Requests() {
		if m := uploadKey.FindStringSubmatch(r.Path); m != nil && r.Method == "PUT" && m[4] == ".log" {
			put[m[3]] = true
		}
	}
	return len(put)
}
