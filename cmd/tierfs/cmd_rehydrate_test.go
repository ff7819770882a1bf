package main

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
)

// addTopic creates a partition through the mount, with the same segments as orders-0.
func (w *world) addTopic(topic string) {
	w.t.Helper()
	must(w.t, os.Mkdir(filepath.Join(w.backingDir, topic+"-0"), 0o755))
	for _, name := range slices.Sorted(maps.Keys(w.logs)) {
		w.write(strings.Replace(name, "orders", topic, 1), w.logs[name])
	}
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n2\norders 0 1000000\n"+topic+" 0 1000000\n"))
	}
}

func TestRehydrateSaysWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &program{stderr: &out}
		update, stop := p.showRehydration(report.NewBar(io.Discard, "test"))
		time.Sleep(16 * time.Second)
		for _, done := range []int64{0, 1, 2, 3, 0, 3} { // the last two are a retry, which is no progress
			update(admin.Progress{Done: done, Total: 9})
			time.Sleep(11 * time.Second)
		}
		update(admin.Progress{Done: 9, Total: 9})
		time.Sleep(time.Minute)
		stop()
		const store = "waiting for data from the store; `tierfs status` has the details\n"
		if want := "waiting for the mount to scan its directories\n" + store + store; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}
