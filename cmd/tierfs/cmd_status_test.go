//go:build ci

package main

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestStatusOfLastSegments checks that the status explains why active segments stay local before
// the disk is full, and names a setting that this broker has.
func TestStatusOfLastSegments(t *testing.T) {
	for kind, want := range map[string]string{
		"iggy":    "is never evicted; a smaller segment_size ",
		"kafka":   "is never evicted; a smaller segment.bytes ",
		"generic": "is never evicted)",
	} {
		var out strings.Builder
		err := report.Status(&out, &status.Status{Layout: kind, NotEvictableBytes: map[string]int64{status.ReasonActive: 1 << 30}})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %v, %q is not in\n%s", kind, err, want, &out)
		}
	}
}

// topic returns a topic's entry in `status --topics`.
func (w *world) topic(name string) status.Topic {
	w.t.Helper()
	var s status.Status
	if err := json.Unmarshal([]byte(w.must("status", "--topics", "--json", w.backingDir)), &s); err != nil {
		w.t.Fatal(err)
	}
	for _, topic := range s.Topics {
		if topic.Name == name {
			return topic
		}
	}
	w.t.Fatalf("%s is not among %+v", name, s.Topics)
	return status.Topic{}
}

// TestStatusOfTopics checks that cached bytes count for the topic that was read, whether its
// objects are shared or not, and that the oldest local record follows evictions and rehydrations.
func TestStatusOfTopics(t *testing.T) {
	const first = "-0/00000000000000000000.log"
	long := strings.Repeat("long", 30) // the cache keeps only the end of its keys
	for _, share := range []string{"off", "auto"} {
		t.Run("share "+share, func(t *testing.T) {
			w := newClusterWorld(t, 1, "clicks-0", long+"-0")
			w.mount("--store-share", share)
			w.must("evict", "--all", w.backingDir)
			w.must("rehydrate", "--topic", "clicks", w.backingDir)
			for _, name := range []string{"orders", long} {
				read, err := os.ReadFile(filepath.Join(w.backingDir, name+first))
				if err != nil {
					t.Fatal(err)
				}
				// The cache is filled after the read returns.
				wait.Eventually(t, "the segment to be cached", func() bool { return w.topic(name).CachedBytes >= int64(len(read)) })
				if got := w.topic(name); got.CachedBytes > got.RemoteBytes || !got.OldestLocal.Equal(segmenttest.Time(3*40)) {
					t.Errorf("three segments of 40 records are evicted: %+v", got)
				}
			}
			if got := w.topic("clicks"); got.CachedBytes != 0 || !got.OldestLocal.Equal(segmenttest.Epoch) {
				t.Errorf("all is local, and nothing was read: %+v", got)
			}
			table := strings.Join(strings.Fields(w.must("status", "--topics", w.backingDir)), " ")
			if want := "0 B " + human.Minute(segmenttest.Epoch); !strings.Contains(table, want) {
				t.Errorf("%q is not in %s", want, table)
			}
			w.stop()
		})
	}
}

// TestStatusWatch checks that --watch queries the daemon for each refresh, writes only the status
// to a pipe, and exits without an error when it is interrupted.
func TestStatusWatch(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	ctx, interrupt := context.WithTimeout(t.Context(), wait.Timeout())
	defer interrupt()
	shown, stdout := io.Pipe()
	defer shown.Close()
	go func() {
		p := program{stdout: stdout, stderr: io.Discard, runDir: admin.RunDir}
		stdout.CloseWithError(p.run(ctx, []string{"status", "--watch", "--json", w.backingDir}))
	}()
	var s status.Status
	statuses := json.NewDecoder(shown)
	if err := statuses.Decode(&s); err != nil || s.Paused {
		t.Fatalf("the first status: %+v, %v", s, err)
	}
	w.must("pause", w.backingDir)
	for !s.Paused {
		if err := statuses.Decode(&s); err != nil {
			t.Fatalf("no status shows the pause: %v", err)
		}
	}
	interrupt()
	if _, err := io.Copy(io.Discard, shown); err != nil {
		t.Errorf("the command ends with %v", err)
	}
	w.stop()
}
