package health

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/metrics/status"
)

// The daily request counts start at midnight, or at the daemon's startup on the first day.
func TestToday(t *testing.T) {
	began := time.Date(2026, 12, 19, 23, 59, 30, 0, time.Local)
	var a Activity
	for i := range 6 {
		a.Add(admin.Sample{At: began.Add(time.Duration(i) * SampleInterval)}, status.Requests{Since: began, Put: int64(10 * i), Sent: int64(100 * i)})
		if i == 2 {
			if today := a.Today(status.Requests{Since: began, Put: 25}); today.Put != 25 || !today.Since.Equal(began) {
				t.Errorf("on the first day: %+v", today)
			}
		}
	}
	midnight := time.Date(2026, 12, 20, 0, 0, 0, 0, time.Local)
	if today := a.Today(status.Requests{Since: began, Put: 60, Sent: 600}); today.Put != 40 || today.Sent != 400 || !today.Since.Equal(midnight) {
		t.Errorf("on the second day: %+v", today)
	}
}

// The number of stored samples is bounded.
func TestSamplesOfAnHour(t *testing.T) {
	var a Activity
	if got := a.Samples(); got.Samples == nil || got.Every != 10 {
		t.Errorf("of a new daemon: %+v", got)
	}
	began := time.Now()
	for i := range 1000 {
		a.Add(admin.Sample{At: began.Add(time.Duration(i) * SampleInterval), Sent: int64(i)}, status.Requests{})
	}
	got := a.Samples().Samples
	if len(got) != 361 || got[0].Sent != 639 || got[360].Sent != 999 {
		t.Errorf("%d samples, from %d to %d", len(got), got[0].Sent, got[len(got)-1].Sent)
	}
}

// An eviction does not hide the rate at which the broker fills the disk.
func TestDiskGrowth(t *testing.T) {
	var a Activity
	if got := a.DiskGrowth(); got != 0 {
		t.Errorf("without samples: got %d", got)
	}
	start := time.Now()
	for i, used := range []int64{5000, 6000, 1000, 2000} {
		a.Add(admin.Sample{At: start.Add(time.Duration(i) * SampleInterval), DiskUsed: used}, status.Requests{})
	}
	if got := a.DiskGrowth(); got != 100 {
		t.Errorf("got %d bytes per second, want 100", got)
	}
}
