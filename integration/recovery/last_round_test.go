//go:build nightly

package recovery

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

// TestLastRecordsOfADeletedTopic deletes topics at once after their last records, which are in no checkpoint
// and still in the write-back cache.
func TestLastRecordsOfADeletedTopic(t *testing.T) {
	t.Parallel()
	store := fixture.WithWriteMode(fixture.FSStore(t), "writeback")
	o := fixture.BackupOptions(store, "own")
	o.Settings = strings.Replace(o.Settings, `interval = "2 s"`, `interval = "15 s"`, 1)
	o.Broker["log.segment.delete.delay.ms"] = "60000" // Kafka's default
	s := fixture.StartSite(t, o, "own")

	topics := map[string]*ledger.Ledger{
		"plain": s.Create("plain", 2, 0), "compacted": s.Create("compacted", 1, 50), "payments": s.Create("payments", 2, 0),
	}
	write := func(records int) {
		for name, l := range topics {
			s.Write(name, l, name == "payments", records)
		}
	}

	write(1800)
	for name, l := range topics {
		s.BackedUp(name, l)
	}
	write(120)
	ends := map[string]map[int32]int64{}
	for name, l := range topics {
		ends[name] = s.Settled(name, l).End
		s.DeleteTopic(name)
	}

	for name, l := range topics {
		s.Eventually("the store has the deleted topic "+name+" up to its end", func() (bool, error) {
			var listing struct{ Topics []topicreport.Topic }
			err := json.Unmarshal([]byte(s.Tierfs("topics", "--json", "--topic", name, "--from", store.URL())), &listing)

			stored := map[int32]int64{}
			for _, p := range listing.Topics[0].Partitions {
				stored[p.Number] = int64(p.End)
			}
			return !listing.Topics[0].Deleted.IsZero() && maps.Equal(stored, ends[name]), err
		})

		// The last transactions are after the last recovery point.
		t.Log(s.Tierfs(s.AttachArgs(store, "own", "--topic", name, s.View())...))
		s.Attached(name, l, 0)
	}
}

// TestDeletedTopicWithoutItsLastRound deletes a topic while the mount is paused, until Kafka has removed its files.
func TestDeletedTopicWithoutItsLastRound(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "own"), "own")
	orders := s.Create("orders", 1, 0)
	s.Write("orders", orders, false, 300)
	s.BackedUp("orders", orders)

	s.Tierfs("pause", s.View())
	s.Write("orders", orders, false, 120)
	s.Must(s.Checkpointed(s.Ctx))
	s.DeleteTopic("orders")
	s.Eventually("the broker has removed the files", func() (bool, error) { return len(s.Directories("orders-0", "")) == 0, nil })
	s.Tierfs("resume", s.View())
	s.Eventually("the store lists the topic as deleted", func() (bool, error) {
		listing := strings.Split(s.Tierfs("topics", "--from", store.URL()), "\n")
		return fixture.HasLine(listing, []string{"orders", "deleted"}), nil
	})

	if code, records := catLines(s, "orders"); code != 1 || records != 300 {
		t.Errorf("cat exits with %d after %d records", code, records)
	}

	attach := s.AttachArgs(store, "own", "--topic", "orders", s.View())
	r, err := s.Daemon.Run(s.Ctx, attach...)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stderr, "the log had reached 420") {
		t.Fatalf("attach: %+v, %v", r, err)
	}
	s.Tierfs(append(attach, "--accept-loss")...)
	s.Attached("orders", orders, 0)
}
