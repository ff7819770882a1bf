package main

import (
	"testing"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/upload"
)

// TestCost guards what each price is multiplied with.
func TestCost(t *testing.T) {
	const gib = int64(config.GiB)
	prices := config.Prices{Currency: "USD", StorageGiBMonth: 0.02, DiskGiBMonth: 0.08, Writes1000: 0.005, Reads1000: 0.0004, ReceivedGiB: 0.09}
	topics := []upload.Topic{{Uploaded: 100 * gib, Remote: 500 * gib}, {Remote: 500 * gib}}
	today := admin.Requests{Put: 1500, List: 500, Get: 4000, Head: 1000, Delete: 9000, Received: 10 * gib}
	const want = "20.00 USD a month for storage, 0.91 USD for today's requests; evicted data would cost 80.00 USD a month on disk"
	if got := costText(costOf(prices, topics, 100*gib, today)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := costOf(config.Prices{Currency: "USD"}, topics, 0, today); got != nil {
		t.Errorf("without a price it costs %+v", got)
	}
}
