package bench

import (
	"strings"
	"testing"
)

func TestVerdict(t *testing.T) {
	scan := func(location ReadLocation, speed float64) Result {
		return Result{Job: scanJob, Location: location, ReadBytes: largeRead, Depth: 1, Reads: 1, MBPerSec: speed}
	}
	seek := func(location ReadLocation, depth int, p50 float64) Result {
		return Result{Job: jobsFor([]int{depth})[1].name, Location: location, ReadBytes: smallRead, Depth: depth, Reads: 1, MBPerSec: 1, P50: p50}
	}
	failed := func(r Result) Result {
		r.Failed = "not cold"
		return r
	}
	for name, c := range map[string]struct {
		results    []Result
		scan, seek string
	}{
		"complete": {
			[]Result{scan(Raw, 880), scan(Cold, 286), seek(Raw, 1, 34.1), seek(Cold, 1, 36.4), seek(Raw, 16, 50), seek(Cold, 16, 60)},
			"A cold scan reads 286 MB/s, which is 32 % of the 880 MB/s of raw GETs.",
			"A cold random read of 4 KiB takes 36.4 ms, and a raw GET 34.1 ms (p50 at queue depth 1).",
		},
		"failed checks": {
			[]Result{scan(Raw, 880), failed(scan(Cold, 5000)), seek(Raw, 1, 34.1), failed(seek(Cold, 1, 0.1))},
			"The speed of a cold scan is unknown, because its check failed.",
			"The latency of a cold random read is unknown, because its check failed.",
		},
		"interrupted": {
			[]Result{seek(Cold, 16, 60)},
			"The speed of a cold scan is unknown, because it was not measured.",
			"A cold random read of 4 KiB takes 60.0 ms (p50 at queue depth 16).",
		},
		"no raw GETs": {
			[]Result{scan(Cold, 2.5), scan(Cached, 900)},
			"A cold scan reads 2.50 MB/s.",
			"The latency of a cold random read is unknown, because it was not measured.",
		},
	} {
		var out strings.Builder
		err := Report{Results: c.results}.Print(&out)
		if want := "\nVerdict: " + c.scan + "\n         " + c.seek + "\n"; err != nil || !strings.HasSuffix(out.String(), want) {
			t.Errorf("%s: %v; the report does not end with%s%s", name, err, want, &out)
		}
	}
}
