package kafkalimits

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/metrics/status"
)

func TestThresholds(t *testing.T) {
	for _, limit := range []int64{5000, 65_530, 100_000, 2_000_000} {
		for want, c := range map[string]struct {
			limits status.BrokerLimits
			first  int64
		}{
			"LimitNOFILE":      {status.BrokerLimits{FileLimit: limit, OtherFiles: 300}, limit*4/5 - 300},
			"vm.max_map_count": {status.BrokerLimits{MappingLimit: limit, OtherFiles: 300}, limit*2/5 - 500},
		} {
			for _, segments := range []int64{0, c.first / 2, c.first - 1, c.first, limit, 10 * limit} {
				needs, fix := Compare(c.limits, segments)
				warns := segments >= c.first
				if strings.Contains(fix, want) != warns || (fix != "") != warns || !strings.Contains(needs, "is unknown") {
					t.Errorf("%s: the fix is %q", needs, fix)
				}
			}
		}
	}
}

func TestForecast(t *testing.T) {
	for _, c := range []struct {
		log   Log
		words string
		warns bool
	}{
		{Log{700, 100, 700}, "about 700 segments;|about 250 days longer", false},
		{Log{700, 100, 100}, "about 700 segments;", false},
		{Log{700, 0, 1e6}, "about 700 segments;", false},
		{Log{700, 100, 30_000}, "about 30,000 segments;|61,000 memory mappings (93 %|30,000 open files (30 %", true},
		{Log{700, 100, math.Inf(1)}, "about 37,200 segments, if|for a year", true},
	} {
		l := status.BrokerLimits{FileLimit: 100_000, MappingLimit: 65_530}
		c.log.addTo(&l)
		finding, fix := Forecast(l)
		for word := range strings.SplitSeq(c.words, "|") {
			if !strings.Contains(finding, word) || (fix != "") != c.warns {
				t.Errorf("%+v: got %q and %q, want %q", c.log, finding, fix, word)
			}
		}
	}
}

// The test's own process has segments and other files open in turn, up to a number that is sampled.
func TestInspect(t *testing.T) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	before := Inspect(os.Getpid(), nil)

	var opened int64
	for _, want := range []int64{10, 300, min(6000, int64(limit.Cur/3))} {
		for ; opened < want; opened++ {
			for _, name := range []string{"00000000000000000007.log", "server.log"} {
				f, err := os.Create(filepath.Join(dir, name))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { f.Close() })
			}
		}

		l := Inspect(os.Getpid(), []Log{{Segments: 1}})
		near := func(n int64) bool { return max(n-want, want-n) <= want/100 }
		if !near(l.Segments) || !near(l.OtherFiles-before.OtherFiles) || l.FileLimit != int64(limit.Cur) {
			t.Errorf("%d of each kind: %+v", want, l)
		}
	}

	if l := Inspect(0, []Log{{Segments: 7}}); l.Segments != 7 || l.FileLimit != 0 || l.MappingLimit == 0 {
		t.Errorf("an unknown process: %+v", l)
	}
}

// TestTransactionIndexesGrowWithTheSegments has a broker of which every second segment has a .txnindex.
func TestTransactionIndexesGrowWithTheSegments(t *testing.T) {
	dir := t.TempDir()
	for i := range uint64(100) {
		for _, suffix := range []string{".log", ".txnindex"}[:1+i%2] {
			f, err := os.Create(filepath.Join(dir, segment.FormatBaseOffset(i)+suffix))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { f.Close() })
		}
	}

	l := Inspect(os.Getpid(), nil)
	if l.TransactionIndexes < 40 || l.TransactionIndexes > 60 { // it may be a sample
		t.Errorf("got %+v, want 50 transaction indexes", l)
	}

	l = status.BrokerLimits{Segments: 100, OtherFiles: 350, TransactionIndexes: 50, Growth: 4900}
	if finding, _ := Forecast(l); !strings.Contains(finding, "7,800 open files") {
		t.Error(finding)
	}
}
