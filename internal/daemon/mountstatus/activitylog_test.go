package mountstatus

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics"
)

// Activity is logged in one line when it stops, and once a minute while it continues.
func TestMovedLog(t *testing.T) {
	var out bytes.Buffer
	now := time.Now()
	l := activityLog{log: slog.New(slog.NewTextHandler(&out, nil)), logged: now}
	total := metrics.Moved{}
	see := func(more int64, want string) {
		t.Helper()
		out.Reset()
		total.Uploads += more
		now = now.Add(10 * time.Second)
		l.observe(total, now)
		if (want == "" && out.Len() > 0) || !strings.Contains(out.String(), want) {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	}
	see(0, "")
	see(3, "")
	see(4, "")
	see(0, "uploaded=7 ")
	see(0, "")
	for range 5 {
		see(1, "")
	}
	see(1, "uploaded=6 ")
	see(0, "")
	total.BrokerDeleted++
	see(0, "")
	see(0, "deleted_by_broker=1 deleted=0")
}
