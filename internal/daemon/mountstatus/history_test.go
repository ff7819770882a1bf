package mountstatus

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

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
