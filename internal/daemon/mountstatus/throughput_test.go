package mountstatus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
)

func TestRatesEndWithTheirLimit(t *testing.T) {
	var measured throughput
	before := &config.Config{Upload: config.Upload{Bandwidth: 1 << 20}}
	rates := &status.Throughput{Limit: "upload.bandwidth", FallingBehind: true}
	measured.uploads.Store(rates)
	measured.backup.Store(rates)
	measured.limits.Store(&before.Upload)

	if uploads, backup := measured.under(new(*before)); uploads != rates || backup != rates {
		t.Errorf("under the same limits: %v, %v", uploads, backup)
	}
	if uploads, backup := measured.under(&config.Config{}); uploads != nil || backup != nil {
		t.Errorf("under other limits: %v, %v", uploads, backup)
	}
}

// A saturated disk is not the limit while the uploads use all that a setting or the store allows.
func TestDiskYieldsToCommonLimits(t *testing.T) {
	for common, want := range map[status.Limit]status.Limit{
		status.NoLimit: status.LimitDisk, status.LimitLink: status.LimitDisk, status.LimitBandwidth: status.LimitBandwidth, status.LimitThrottling: status.LimitThrottling,
	} {
		synctest.Test(t, func(t *testing.T) {
			var w flow.Window
			var got *status.Throughput
			for range 7 {
				got = addSample(&w, flow.Sample{Limit: status.LimitDiskOrCPU, WaitsForDisk: true}, common)
				time.Sleep(10 * time.Second)
			}
			if got == nil || status.Limit(got.Limit) != want {
				t.Errorf("under %q: %+v", common, got)
			}
		})
	}
}
