package main

import (
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/upload"
)

// costOf says what the store costs and saves by the prices of the settings; nil if there are none. saved are the bytes that other volumes have paid for.
func costOf(p config.Prices, topics []upload.Topic, saved int64, today admin.Requests) *admin.Cost {
	if p.StorageGiBMonth == 0 && p.DiskGiBMonth == 0 && p.Writes1000 == 0 && p.Reads1000 == 0 && p.ReceivedGiB == 0 {
		return nil
	}
	var stored, remote int64
	for _, t := range topics {
		stored += t.Uploaded + t.Remote
		remote += t.Remote
	}
	gib := func(bytes int64) float64 { return float64(bytes) / float64(config.GiB) }
	return &admin.Cost{
		Currency:     p.Currency,
		StorageMonth: gib(max(0, stored-saved)) * float64(p.StorageGiBMonth),
		DiskMonth:    gib(remote) * float64(p.DiskGiBMonth),
		RequestsToday: float64(today.Put+today.List)/1000*float64(p.Writes1000) + float64(today.Get+today.Head)/1000*float64(p.Reads1000) +
			gib(today.Received)*float64(p.ReceivedGiB),
	}
}

// costText describes what the store costs.
func costText(c *admin.Cost) string {
	money := func(amount float64) string { return strings.TrimSpace(fmt.Sprintf("%.2f %s", amount, c.Currency)) }
	return fmt.Sprintf("%s a month for storage, %s for today's requests; evicted data would cost %s a month on disk",
		money(c.StorageMonth), money(c.RequestsToday), money(c.DiskMonth))
}
