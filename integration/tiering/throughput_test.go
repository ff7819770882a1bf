//go:build nightly

package tiering

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/metrics/status"
)

// The broker writes about 400 KiB/s, which neither the uploads nor the backup may send.
func TestStatusWhenUploadsCannotKeepUp(t *testing.T) {
	t.Parallel()
	const limit = `bandwidth = "128 KiB/s"`
	p := fixture.NamedPlain(t, fixture.FSStore(t), "v", "c", 1, "[upload]\n"+limit+"\n[backup]\nenabled = true\ninterval = \"2 s\"\n")
	p.Must(os.Mkdir(p.Path("t-0"), 0o755))
	p.Write("t-0/partition.metadata", []byte("version: 0\ntopic_id: "+fixture.SourceTopicID))
	p.Write("t-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
	p.Mount()
	current := func(args ...string) string {
		r, err := p.Daemon.Run(p.Ctx, append(append([]string{"status"}, args...), p.BackingDir)...)
		p.Must(err)
		return r.Stdout
	}
	rates := func() (uploads, backup *status.Throughput) {
		var s status.Status
		p.Must(json.Unmarshal([]byte(current("--json")), &s))
		return s.UploadThroughput, s.Backup.Throughput
	}
	behind := func(r *status.Throughput) bool {
		return r != nil && r.FallingBehind && r.Upload > 0 && r.Limit == "upload.bandwidth"
	}
	began := time.Now()
	p.EventuallyAfter(time.Minute, "both fall behind", func() bool {
		for len(p.Logs) <= int(5*time.Since(began).Seconds()) {
			p.Roll("t-0")
		}
		for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
			p.Must(os.WriteFile(p.View(name+".tmp"), fmt.Appendf(nil, "0\n1\nt 0 %d\n", 40*len(p.Logs)), 0o644))
			p.Must(os.Rename(p.View(name+".tmp"), p.View(name)))
		}
		uploads, backup := rates()
		return behind(uploads) && behind(backup)
	})
	text := current()
	t.Log(text)
	if strings.Contains(text, "cannot inspect") {
		t.Error("the backup's reads of evicted segments count as the broker's")
	}
	for _, want := range []string{"uploads cannot keep up", "backup cannot keep up", "/s and tierfs uploads", "limited by upload.bandwidth"} {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
			t.Errorf("the status lacks %q", want)
		}
	}

	settings, err := os.ReadFile(p.Daemon.Config())
	p.Must(err)
	p.Must(os.WriteFile(p.Daemon.Config(), []byte(strings.Replace(string(settings), limit, "", 1)), 0o600))
	_, err = p.Daemon.Do(p.Ctx, "reload", p.BackingDir)
	p.Must(err)
	p.Eventually("both have caught up", func() bool {
		var s status.Status
		p.Must(json.Unmarshal([]byte(current("--json")), &s))
		caughtUp := s.UploadLagBytes == 0 && s.Backup.AgeSeconds <= 2*s.Backup.IntervalSeconds
		return caughtUp && s.UploadThroughput == nil && s.Backup.Throughput == nil
	})
}
