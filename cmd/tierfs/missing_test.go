//go:build ci

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// The status and the metrics of a real mount report data that is not in the store: the age of an
// active segment, and a remote segment whose object is lost.
func TestDataNotInStoreIsReported(t *testing.T) {
	w := newWorld(t, 3)
	made := time.Now()
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	lost, err := filepath.Glob(filepath.Join(w.store, "*", "*", "orders-0", "*", "00000000000000000000-*.log"))
	if err != nil || len(lost) != 1 {
		t.Fatal(lost, err)
	}
	if err := os.Remove(lost[0]); err != nil {
		t.Fatal(err)
	}
	w.mount("--admin-listen", "127.0.0.1:0", "--housekeeping-interval", "1s", "--housekeeping-idle-timeout", "0s")
	w.daemon.await(t, "msg=housekeeping ", 1)
	least := time.Since(made).Seconds()
	s := w.status()
	_, scrape := w.page("/metrics")
	w.stop()

	if s.Missing != 1 || s.MissingFirst != "orders-0/00000000000000000000.log" || gauge(t, scrape, "tierfs_missing_segments") != 1 {
		t.Errorf("missing: %d, the first is %q\n%s", s.Missing, s.MissingFirst, scrape)
	}
	if s.UnstoredOldest != "orders-0" || !s.UnstoredOldestActive || s.UnstoredOldestFix != "segment.ms" {
		t.Errorf("got %+v", s)
	}
	for _, age := range []float64{s.UnstoredOldestSeconds, gauge(t, scrape, "tierfs_unstored_oldest_seconds")} {
		if age < least || age > least+600 {
			t.Errorf("the active segment is %v s old, not %v s", least, age)
		}
	}
}

// gauge returns the value of a metric without labels.
func gauge(t *testing.T, scrape, name string) float64 {
	t.Helper()
	found := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(scrape)
	if found == nil {
		t.Fatalf("the scrape has no %s", name)
	}
	value, err := strconv.ParseFloat(found[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return value
}
