//go:build nightly

package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// The rows of `topics` add up to the bytes and the cost in the status, with shared and with private objects.
func TestTopicsAddUpToTheStatus(t *testing.T) {
	for _, share := range []string{"auto", "off"} {
		first, second := newClusterWorld(t, 1, "clicks-0"), newClusterWorld(t, 2, "clicks-0")
		second.store = first.store
		worlds := []*world{first, second}
		for _, w := range worlds {
			w.write("clicks-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAg"))
			w.write("replication-offset-checkpoint", []byte("0\n2\norders 0 160\nclicks 0 160\n"))
			w.mount("--store-share", share, "--backup-enabled", "--backup-interval", "2s", "--prices-storage-gib-month", "1000")
			w.must("evict", "--all", w.backingDir)
		}

		for _, w := range worlds { // Kafka's retention removes the first segment of orders
			name := filepath.Join(w.backingDir, "orders-0/00000000000000000000.log")
			must(t, os.Rename(name, name+".deleted"))
			must(t, os.Remove(name+".deleted"))
			wait.Eventually(t, "the backup and the history", func() bool {
				s := w.status()
				return s.Stored.RemovedBytes > 0 && !s.Backup.LastRound.IsZero() && s.Backup.AgeSeconds == 0
			})
		}

		from := "fs:" + first.store
		for _, w := range worlds { // with the default interval, no round changes the packs meanwhile
			w.stop()
			w.mount("--store-share", share, "--backup-enabled", "--prices-storage-gib-month", "1000")
			wait.Eventually(t, "a round", func() bool { return !w.status().Backup.LastRound.IsZero() })
			w.must("pause", w.backingDir) // a change of health is published at once
		}
		var c overview.Cluster
		wait.Eventually(t, "the summaries", func() bool {
			report, _ := decoded[overview.Report](first, 0, "status", "--from", from)
			c = *report.Cluster("cluster")
			return !slices.ContainsFunc(c.Volumes, func(v overview.Volume) bool { return !slices.Contains(v.Problems, "paused") })
		})

		report, _ := decoded[topicreport.Report](first, 0, "topics", "--from", from)
		clicks, orders := report.Topics[0], report.Topics[1]
		total := c.Totals.Stored + c.Totals.Tails + c.Totals.Removed
		t.Logf("clicks has %d bytes, and orders %d; the status has %+v", clicks.StoredBytes, orders.StoredBytes, c.Totals.Sizes)
		if clicks.StoredBytes+orders.StoredBytes != total || c.Totals.Tails == 0 || c.Totals.Removed == 0 {
			t.Errorf("with store.share = %s, the rows do not add up to %d", share, total)
		}
		if cost := *clicks.MonthlyCost + *orders.MonthlyCost; math.Abs(cost-c.Totals.Costs[0].StorageMonth) > 1e-6 {
			t.Errorf("with store.share = %s, the rows cost %f, and the status has %+v", share, cost, c.Totals.Costs)
		}
		price := strings.TrimSpace(fmt.Sprintf("%.2f %s", *orders.MonthlyCost, orders.Currency))
		if out := first.must("topics", "--from", from); !strings.Contains(out, "  "+price+"  ") {
			t.Errorf("topics prints:\n%s", out)
		}

		first.stop()
		second.stop()
	}
}
