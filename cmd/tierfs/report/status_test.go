package report

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/metrics/status"
)

// The status names the volumes that a volume shares with, however many there are.
func TestSharedWith(t *testing.T) {
	many := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"}
	for want, s := range map[string]status.Shared{
		"0 segments, 0 B; group c, with no other volume yet":                            {Group: "c"},
		"2 segments, 1.0 KiB, which saves about 512 B in the store; group c, with a, b": {Group: "c", Segments: 2, Bytes: 1024, SavedBytes: 512, Others: many[:2]},
		"2 segments, 1.0 KiB; group c, with a, b, c, d, e, f, g, h and 2 other volumes": {Group: "c", Segments: 2, Bytes: 1024, Others: many},
		"1 segment, 5 B; the settings no longer name a group":                           {Segments: 1, Bytes: 5},
	} {
		if got := sharedWith(&s); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestCostText(t *testing.T) {
	const want = "20.00 USD a month for storage, 0.91 USD for today's requests; evicted data would cost 80.00 USD a month on disk"
	if got := costText(&status.Cost{Currency: "USD", StorageMonth: 20, RequestsToday: 0.912, DiskMonth: 80}); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// The status has one line for each silent volume, and does not show an unknown size as 0.
func TestStatusPrintsSilentVolumes(t *testing.T) {
	since := time.Now().Add(-75 * time.Hour)
	s := status.Status{Store: status.Store{Location: "s3://logs/kafka"}, SilentVolumes: []status.SilentVolume{
		{Name: "kafka-3", Node: "3", Since: since, PinnedBytes: 5 << 30, Counted: since},
		{Name: "clone", Since: since, Unmounted: true, Clone: true},
	}}
	var out strings.Builder
	if err := Status(&out, &s); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"kafka-3, node 3: no heartbeat for 3 days, pins 5.0 GiB; if it is permanently gone, see `tierfs gc --from s3://logs/kafka kafka-3`",
		"clone, a clone: unmounted for 3 days, pinned bytes not counted",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the status lacks %q:\n%s", want, out.String())
		}
	}
}

func TestStatusOfABackupWithoutConnection(t *testing.T) {
	for _, kafka := range []*status.KafkaConnection{nil, {}} {
		var out strings.Builder
		must(t, Status(&out, &status.Status{Backup: &status.Backup{}, Kafka: kafka}))
		if strings.Contains(out.String(), "set kafka.bootstrap_servers") != (kafka == nil) {
			t.Errorf("with the connection %v:\n%s", kafka, out.String())
		}
	}
}

func TestStatusOfTheHistory(t *testing.T) {
	var out strings.Builder
	must(t, Status(&out, &status.Status{
		Backup: &status.Backup{State: "on", HistoryBytes: 3 << 30}, Cost: &status.Cost{StorageMonth: 5, HistoryMonth: 2},
		LostRecords: []status.LostRecords{{Description: "a lost 9"}, {Description: "b lost 8", RecoverableUntil: time.Unix(0, 0), Command: "tierfs attach --at"}},
	}))
	for _, want := range []string{
		"3.0 GiB of removed records in the store", "(2.00 of it for the history)",
		"a lost 9; backup.history does not keep these records", "b lost 8; the records can be recovered until 1970-01-01T00:00Z", "tierfs attach --at",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, out.String())
		}
	}
}

// A problem may quote the store, for example the name of a topic that has lost records.
func TestProblemsHaveNoControlCharacters(t *testing.T) {
	const text = "a\x1b[2J\rb"
	var out strings.Builder
	Problems(&out, &status.Status{Problems: []status.Problem{{Problem: text, Fix: text, Detail: text}}}, time.Now())
	if strings.ContainsAny(out.String(), "\x1b\r") {
		t.Errorf("got %q", out.String())
	}
}

// TestDescribeUnstored checks that the status names the broker's setting if changing it would help.
func TestDescribeUnstored(t *testing.T) {
	const day = 24 * 60 * 60
	for want, s := range map[string]status.Status{
		"including active segments, the oldest data is 1h0m0s old, in quiet-0":  {UnstoredOldestSeconds: day / 24, UnstoredOldest: "quiet-0", UnstoredOldestActive: true, UnstoredOldestFix: "segment.ms"},
		"including active segments, the oldest data is 48h0m0s old, in quiet-0": {UnstoredOldestSeconds: 2 * day, UnstoredOldest: "quiet-0"},
		"including active segments, the oldest data is 72h0m0s old, in quiet-0; lower the topic's segment.ms to roll its active segment sooner": {
			UnstoredOldestSeconds: 3 * day, UnstoredOldest: "quiet-0", UnstoredOldestActive: true, UnstoredOldestFix: "segment.ms",
		},
	} {
		if got := oldestNotUploaded(&s); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// A cold scan that the read-ahead has kept from waiting has no hits, and only all is 100 %.
func TestStatusRates(t *testing.T) {
	s := status.Status{
		Bytes: map[string]int64{"local": 1 << 10, "remote": 96 << 20}, LocalLogBytes: 1 << 10,
		Cache: status.Cache{Hits: 1499, Misses: 1, ReadBytes: 96 << 20},
	}
	var out strings.Builder
	if err := Status(&out, &s); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"hit rate 0 % of 96 MiB read", "1 of 1,500 reads had to wait", "(99 % evicted)"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the status lacks %q:\n%s", want, out.String())
		}
	}
}

// A stale status claims neither that nothing is wrong, nor that the backup is complete.
func TestStaleStatusClaimsNothing(t *testing.T) {
	s := status.Status{StaleSeconds: 12, Backup: &status.Backup{State: "on", AgeSeconds: 12, LastRound: time.Now()}}
	var out strings.Builder
	Problems(&out, &s, time.Now())
	statusTable{&out}.backup(&s)

	got := out.String()
	if !strings.HasPrefix(got, "STALE") || !strings.Contains(got, "12 s old") || !strings.Contains(got, "last 12s may be in no store") {
		t.Error(got)
	}
}

func TestDeadBrokersNeedNoSetting(t *testing.T) {
	c := &overview.Cluster{ID: "C"}
	for _, v := range []overview.Volume{{Problems: []string{"broker-down"}}, {Health: overview.Silent}, {Health: overview.OK}} {
		var out strings.Builder
		c.Volumes = append(c.Volumes, v)
		printClusterProblems(&out, c, time.Time{})
		if strings.Contains(out.String(), "kafka.bootstrap_servers") != (v.Health == overview.OK) {
			t.Errorf("%+v: %s", v, &out)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBackupText(t *testing.T) {
	for want, b := range map[string]status.Backup{
		"the oldest committed record that is in no store is 1m30s old, in a-0; refused": {State: "on", AgeSeconds: 90, Oldest: "a-0", Error: "refused"},
		"no round is complete yet":                           {State: "on"},
		"unknown: records of the last 5s may be in no store": {State: "on", AgeSeconds: 5},
		"only Kafka": {State: "unsupported", Error: "only Kafka"},
	} {
		if got := backupText(&status.Status{Backup: &b}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
