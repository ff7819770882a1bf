package upload

import (
	"fmt"
	"testing"
)

// The slowest rate that an upload is allowed is half its share of the bandwidth, between
// 1 byte and 1 MiB a second.
func TestMinRate(t *testing.T) {
	for _, c := range []struct {
		bandwidth   int64
		concurrency int
		want        int64
	}{
		{0, 4, 1 << 20}, {Unlimited, 4, 1 << 20}, {1 << 30, 4, 1 << 20}, {1 << 20, 4, 1 << 17}, {1, 4, 1}, {Unlimited, 16, 1 << 18},
	} {
		t.Run(fmt.Sprint(c.bandwidth), func(t *testing.T) {
			if got := MinRate(c.bandwidth, c.concurrency); got != c.want {
				t.Errorf("%d, want %d", got, c.want)
			}
		})
	}
}
