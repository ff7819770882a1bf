//go:build ci

package coldread

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// On a saturated disk, each kind of work passes through the pacer, and completes with the right bytes.
func TestWorkOnACloudDisk(t *testing.T) {
	t.Parallel()
	disk := fixture.CloudDisk(t, "xfs")

	p := fixture.NewPlainIn(t, disk.Point, fixture.FSStore(t), "", "large")
	segments := p.SegmentsIn("large")
	var sealed float64
	for _, name := range segments[:len(segments)-1] {
		sealed += float64(len(p.Read(name)))
	}
	sealed -= 64 << 10 // the status reads the first batch header, which leaves a few pages in the page cache
	wantPaced := func(direction string, works ...string) {
		t.Helper()
		var paced float64
		for _, work := range works {
			paced += p.Metric("tierfs_background_disk_bytes_total", "work", work, "direction", direction)
		}
		if paced < sealed {
			t.Errorf("%v: %.0f of %.0f bytes were paced", works, paced, sealed)
		}
	}

	p.Must(rig.DropPages(p.BackingDir))
	p.Must(disk.Limit(loopdisk.Limits{MiB: 10, IOPS: 750, Latency: 5 * time.Millisecond}))
	p.Mount()
	p.Evict()
	wantPaced("read", "upload", "evict")

	_, err := p.Daemon.Do(p.Ctx, "cache", "warm", p.BackingDir)
	p.Must(err)
	wantPaced("write", "cache-warm")
	p.VerifyAll()

	_, err = p.Daemon.Do(p.Ctx, "rehydrate", "--topic", "large", p.BackingDir)
	p.Must(err)
	wantPaced("write", "rehydrate")

	p.Must(rig.DropPages(p.Path("large-0")))
	if findings := p.Check("--deep"); len(findings) > 0 {
		t.Errorf("check --deep finds %q", findings)
	}
	wantPaced("read", "check")

	// Without pacing, the same work is counted, but is not held back.
	const waited, transferred = "tierfs_background_disk_wait_seconds_total", "tierfs_background_disk_bytes_total"
	settings, err := os.ReadFile(p.Daemon.Config())
	p.Must(err)
	settings = bytes.Replace(settings, []byte("[mount]\n"), []byte("[mount]\ndisk_pacing = \"off\"\n"), 1)
	p.Must(os.WriteFile(p.Daemon.Config(), settings, 0o600))
	_, err = p.Daemon.Do(p.Ctx, "reload", p.BackingDir)
	p.Must(err)

	waitedBefore, readBefore := p.Metric(waited), p.Metric(transferred)
	p.Must(rig.DropPages(p.Path("large-0")))
	if findings := p.Check("--deep"); len(findings) > 0 {
		t.Errorf("check --deep finds %q", findings)
	}
	if wait, read := p.Metric(waited)-waitedBefore, p.Metric(transferred)-readBefore; wait != 0 || read < sealed {
		t.Errorf("without pacing, %.0f bytes have waited for %v s", read, wait)
	}
	p.VerifyAll()
}
