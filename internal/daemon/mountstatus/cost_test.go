package mountstatus

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/housekeep"
)

// The savings of a volume are derived from the last housekeeping run, or from the daemon's own
// uploads if those are larger.
func TestSavedBytes(t *testing.T) {
	kept := housekeep.Result{SharedBytes: 300, SharedPart: 100}
	for _, c := range []struct {
		kept  housekeep.Result
		moved metrics.Moved
		want  int64
	}{
		{housekeep.Result{}, metrics.Moved{}, 0},
		{kept, metrics.Moved{}, 600},
		{kept, metrics.Moved{UploadedBytes: 10}, 600},
		{kept, metrics.Moved{UploadedBytes: 500, AdoptedBytes: 500}, 450},
		{housekeep.Result{}, metrics.Moved{AdoptedBytes: 1}, 900},
	} {
		if got := savedBytes(900, c.kept, c.moved); got != c.want {
			t.Errorf("%+v, %+v: %d, want %d", c.kept, c.moved, got, c.want)
		}
	}
}

// TestCost checks the quantity that each price is multiplied by.
func TestCost(t *testing.T) {
	const gib = int64(config.GiB)
	prices := config.Prices{Currency: "USD", StorageGiBMonth: 0.02, DiskGiBMonth: 0.08, Writes1000: 0.005, Reads1000: 0.0004, ReceivedGiB: 0.09}
	today := status.Requests{Put: 1500, List: 500, Get: 4000, Head: 1000, Delete: 9000, Received: 10 * gib}
	stored := status.Stored{Bytes: 400 * gib, TailBytes: 200 * gib, RemovedBytes: 100 * gib}
	s := &status.Status{Stored: stored, Bytes: map[string]int64{"remote": 1000 * gib}, Today: today}
	c := costOf(prices, s, 100*gib)
	const want = "USD 12.00 0.91 80.00"
	if got := fmt.Sprintf("%s %.2f %.2f %.2f", c.Currency, c.StorageMonth, c.RequestsToday, c.DiskMonth); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := costOf(config.Prices{Currency: "USD"}, s, 0); got != nil {
		t.Errorf("without a price it costs %+v", got)
	}
}
