package daemon

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// The savings of a volume are derived from the last housekeeping run, or from the daemon's own
// uploads if those are larger.
func TestSavedBytes(t *testing.T) {
	kept := upload.HousekeepingResult{SharedBytes: 300, SharedPart: 100}
	for _, c := range []struct {
		kept  upload.HousekeepingResult
		moved metrics.Moved
		want  int64
	}{
		{upload.HousekeepingResult{}, metrics.Moved{}, 0},
		{kept, metrics.Moved{}, 600},
		{kept, metrics.Moved{UploadedBytes: 10}, 600},
		{kept, metrics.Moved{UploadedBytes: 500, AdoptedBytes: 500}, 450},
		{upload.HousekeepingResult{}, metrics.Moved{AdoptedBytes: 1}, 900},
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

func TestHistoryInTheStatus(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	c := config.Default()
	accident := func(topic string, age, history time.Duration) clusterstate.Change {
		at := now.Add(-age)
		return clusterstate.Change{Topic: topic, Lost: 9, Before: at, Seen: at, Until: at.Add(history)}
	}
	c.Prices.StorageGiBMonth = 0.5
	f := historyFacts{segmentBytes: 9 << 30, pieceBytes: 1 << 30, savedBytes: 6 << 30, watcher: clusterwatch.Status{Cluster: "C"}}
	f.watcher.MoreAccidents = 4
	f.watcher.Accidents = []clusterstate.Change{
		accident("erased", time.Minute, 0), accident("orders", 2*time.Hour, 3*time.Hour), accident("late", 3*time.Hour, 2*time.Hour),
	}
	s := status.Status{Store: status.Store{Location: "fs:/s?prefix=p"}, Backup: &status.Backup{}, Cost: &status.Cost{StorageMonth: 5}}
	s.Kafka = &status.KafkaConnection{BootstrapServers: "a:9092,b:9092", CommandConfig: "/etc/my client"}
	f.addTo(&s, c, now)
	if s.Backup.HistoryBytes != 10<<30 || *s.Cost != (status.Cost{StorageMonth: 5, HistoryMonth: 2}) || s.MoreLostRecords != 4 {
		t.Errorf("%+v, %+v, and %d more losses", s.Backup, s.Cost, s.MoreLostRecords)
	}
	list := s.LostRecords
	const want = "tierfs attach --from 'fs:/s?prefix=p' --bootstrap-server a:9092,b:9092 --command-config '/etc/my client' " +
		"--cluster C --topic orders --at 2026-03-01T10:00:00.000Z --rename orders=orders-20260301-100000 " +
		"--topic-config retention.ms=-1 --topic-config retention.bytes=-1 --skip-groups"
	if len(list) != 2 || list[0].Command != "" || !list[0].RecoverableUntil.IsZero() || list[1].Command != want || !list[1].RecoverableUntil.Equal(now.Add(time.Hour)) {
		t.Errorf("got %+v", list)
	}

	f.watcher.Accidents[1].Missing = true
	s.LostRecords = nil
	f.addTo(&s, c, now)
	if l := s.LostRecords[1]; !l.RecoverableUntil.IsZero() || l.Command != want+" --accept-loss" {
		t.Errorf("the status promises records that the store lacks: %+v", l)
	}
}

// Upload 1 is attached twice beside its source. The source of 2 is deleted, and so is the copy of 3.
func TestOverlap(t *testing.T) {
	source, copied := marker.NewIncarnation(), marker.NewIncarnation()
	use := func(id marker.UploadID, by marker.Incarnation) marker.Marker {
		return marker.Marker{UploadID: id, Incarnation: by, Size: 1 << (4 * id)}
	}
	current := []marker.Marker{use(1, source), use(1, copied), use(1, copied), use(2, copied), use(3, source), use(4, source)}
	removed := []marker.Marker{use(2, source), use(2, source), use(3, copied), use(5, source)}
	got := overlapOf(slices.Values(current), slices.Values(removed), map[marker.Incarnation]bool{copied: true})
	if got != (overlap{current: 0x20, removed: 0x1100}) {
		t.Errorf("got %+v", got)
	}
}
