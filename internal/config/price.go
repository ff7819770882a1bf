package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Prices contains the prices of the store and the disks, for `tierfs status`.
type Prices struct {
	Currency        string `toml:"currency"`
	StorageGiBMonth Price  `toml:"storage_gib_month"`
	DiskGiBMonth    Price  `toml:"disk_gib_month"`
	Writes1000      Price  `toml:"writes_1000"`
	Reads1000       Price  `toml:"reads_1000"`
	ReceivedGiB     Price  `toml:"received_gib"`
}

// Price is an amount of money in the currency of the settings. 0 means unknown.
type Price float64

var errNoPrice = errors.New("is not a price")

// ParsePrice parses a Price.
func ParsePrice(s string) (Price, error) {
	n, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	if err != nil || n < 0 || math.IsInf(n, 0) || math.IsNaN(n) {
		return 0, errNoPrice
	}
	return Price(n), nil
}

// String formats p so that ParsePrice returns the same value.
func (p Price) String() string { return strconv.FormatFloat(float64(p), 'f', -1, 64) }
