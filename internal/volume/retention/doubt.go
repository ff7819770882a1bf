package retention

// DoubtLimit returns the disk usage, in percent, above which a doubt about the store's copy no
// longer suspends eviction. That is retention.disk_high_percent, unless its value turns eviction by
// usage off: a doubt must not fill the disk in that case either.
func DoubtLimit(diskHigh int) int {
	if diskHigh <= 0 || diskHigh > 99 {
		return 90
	}
	return diskHigh
}
