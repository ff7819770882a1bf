package main

import (
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/admin"
)

// costText describes what the store costs.
func costText(c *admin.Cost) string {
	money := func(amount float64) string { return strings.TrimSpace(fmt.Sprintf("%.2f %s", amount, c.Currency)) }
	return fmt.Sprintf("%s a month for storage, %s for today's requests; evicted data would cost %s a month on disk",
		money(c.StorageMonth), money(c.RequestsToday), money(c.DiskMonth))
}
