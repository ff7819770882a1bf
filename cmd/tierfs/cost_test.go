package main

import (
	"testing"

	"github.com/tierfs/tierfs/admin"
)

func TestCostText(t *testing.T) {
	const want = "20.00 USD a month for storage, 0.91 USD for today's requests; evicted data would cost 80.00 USD a month on disk"
	if got := costText(&admin.Cost{Currency: "USD", StorageMonth: 20, RequestsToday: 0.912, DiskMonth: 80}); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
