package admin

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics/status"
)

// markup is a name that would run a script if a page took it for markup.
const markup = `<img src=x onerror="document.title='run'"><script>document.title='run'</script>&amp;#a=b+%41`

// shown is a daemon that returns markup in every text field.
type shown struct{ fake }

func (s *shown) Partitions(string) []Partition {
	return []Partition{{Path: markup + "-0", Segments: 1, LocalBytes: 1 << 20, LocalLogBytes: 1 << 20, RemoteBytes: 1 << 30}}
}

func (s *shown) History() History {
	now := time.Now()
	return History{Every: 10, Samples: []Sample{{At: now.Add(-10 * time.Second)}, {At: now, Sent: 1 << 30}}}
}

func (s *shown) Segments(partition string) ([]Segment, error) {
	if partition != markup+"-0" {
		return nil, ErrNotFound
	}
	return []Segment{{Stem: "00000000000000000000", State: "remote", Size: 1 << 30, Object: markup, Why: markup, Kept: markup}}, nil
}

func startPage(t *testing.T) *Server {
	t.Helper()
	d := &shown{}
	d.status = status.Status{
		Mountpoint: "/" + markup, VolumeName: markup, Layout: markup, Version: markup, Store: status.Store{Location: markup},
		Hostname: "kafka-3.example", BrokerID: "3",
		Problems: []status.Problem{
			{Code: "paused", Severity: status.SeverityWarning, Problem: markup + " `" + markup + "`", Fix: markup, Detail: markup},
			{Code: "quarantined", Severity: status.SeverityError, Problem: "a segment is missing", Fix: "`tierfs check` lists the segments"},
			{Code: "disk-high", Severity: status.SeverityWarning, Problem: "tierfs cannot evict", Fix: "cache.size is too large"},
		},
		Topics: []status.Topic{{Name: markup, Partitions: 1, LocalBytes: 1 << 20, LocalLogBytes: 1 << 20, RemoteBytes: 1 << 30, Why: markup, Rule: markup}},
		Cost:   &status.Cost{Currency: markup, StorageMonth: 123456.78},
		Backup: &status.Backup{State: "on", AgeSeconds: 180, Oldest: markup},
		Kafka:  &status.KafkaConnection{Captured: time.Now(), Topics: 1, Groups: 2, Error: markup, Cause: "connection"},
		Seeding: &status.Seeding{
			Seeded: 5, Copied: map[string]int64{"timeout": 1, "not_stored": 2}, Copies: []status.CopiedReplica{{Partition: "orders-0", Detail: markup}},
		},
	}
	s, _ := start(t, &d.fake, func(o *Options) {
		o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", prometheus.NewRegistry()
	})
	return s
}

// The page is self-contained, and its content security policy allows no other code.
func TestPageIsWhole(t *testing.T) {
	s := startPage(t)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + s.Address() + "/")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if policy := resp.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
		t.Errorf("the policy is %q", policy)
	}
	for _, address := range regexp.MustCompile(`https?://[^"' ]+`).FindAllString(page, -1) {
		if address != "http://www.w3.org/2000/svg" { // a name, not an address
			t.Errorf("the page names %s", address)
		}
	}
	for _, unsafe := range []string{"innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("} {
		if strings.Contains(page, unsafe) {
			t.Errorf("the page uses %s", unsafe)
		}
	}
	for _, element := range []string{"<script", "<style"} {
		if n := strings.Count(page, element); n != 1 {
			t.Errorf("%d elements %s>: the policy has the digest of one", n, element)
		}
	}
	if code, _ := get(t, s, "/index.html"); code != 404 {
		t.Errorf("another path returns %d", code)
	}
}
