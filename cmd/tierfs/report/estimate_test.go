package report

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/config"
)

// estimateOf returns an estimate for one topic of 100 GiB. tierfs itself needs 5 GiB.
func estimateOf(moved int64, cost *estimate.Cost) estimate.Result {
	d := estimate.Disk{Before: 100 << 30, Moved: moved, Cache: 4 << 30, Overhead: 1 << 30}
	d.Saved = d.Moved - d.Cache - d.Overhead
	d.After = d.Before - d.Saved
	return estimate.Result{Report: &estimate.Report{Topics: []estimate.Topic{{Name: "orders", Bytes: d.Before}}, Disk: d}, Cost: cost}
}

func printedEstimate(t *testing.T, r estimate.Result) string {
	t.Helper()
	var out strings.Builder
	must(t, Estimate(&out, r, &config.Config{}))
	return out.String()
}

func TestEstimateVerdict(t *testing.T) {
	cost := func(before, after, requests float64) *estimate.Cost {
		return &estimate.Cost{Currency: "USD", Before: before, After: after, AfterRequests: requests}
	}
	const frees = "tierfs would free 80 GiB of disk space (80 %)."
	for _, c := range []struct {
		result estimate.Result
		want   []string
	}{
		{estimateOf(85<<30, cost(8, 4, 0)), []string{frees, "The monthly cost would fall by 4.00 USD (50 %), not counting cold reads."}},
		{estimateOf(85<<30, cost(0.031, 0.029, 0)), []string{frees, "The monthly cost would change by less than 0.01 USD, not counting cold reads."}},
		{estimateOf(85<<30, cost(0, 0, 0)), []string{frees, "The monthly cost would change by less than 0.01 USD, not counting cold reads."}},
		{estimateOf(85<<30, cost(0.124, 0.126, 0)), []string{frees, "The monthly cost would rise by 0.01 USD, not counting cold reads."}},
		{estimateOf(85<<30, cost(8, 9, 5)), []string{frees, "The monthly cost would rise by 1.00 USD, because the requests cost more than the rest saves."}},
		{estimateOf(5<<30+1024, nil), []string{"tierfs would free 1.0 KiB of disk space (0 %)."}},
		{estimateOf(5<<30, nil), []string{"tierfs would save no disk space, because it would evict 5.0 GiB and need up to 5.0 GiB itself."}},
		{estimateOf(1<<30, nil), []string{"tierfs would save no disk space, because it would evict 1.0 GiB and need up to 5.0 GiB itself."}},
		{estimateOf(0, nil), []string{"tierfs would save no disk space now, because it would evict nothing."}},
		{
			estimate.Result{Report: &estimate.Report{Unreadable: []string{"a", "b"}}},
			[]string{"This is incomplete, because 2 directories could not be read.", "There are no segments to base an estimate on."},
		},
	} {
		want := "Verdict: " + strings.Join(c.want, "\n         ") + "\n"
		if out := printedEstimate(t, c.result); !strings.HasPrefix(out, want+"\n") {
			t.Errorf("the estimate does not begin with\n%s%s", want, out)
		}
	}
}

// The estimate does not present two amounts that are printed alike as a saving.
func TestEstimateOfATinyCompressionSaving(t *testing.T) {
	r := estimateOf(0, &estimate.Cost{Currency: "USD", AfterUncompressed: 0.031, AfterCompressed: 0.029})
	r.Store.Compression = estimate.Compression{Samples: 1, UncompressedBytes: 100 << 20, CompressedBytes: 10 << 20}
	r.Topics[0].Compression = r.Store.Compression
	const want = "Compression: saves 90 MiB (90 %) of 100 MiB in the store, according to samples of 1 segment\n             monthly cost: about the same\n"
	if out := printedEstimate(t, r); !strings.Contains(out, want) {
		t.Errorf("the estimate lacks\n%s%s", want, out)
	}
}

func TestEstimateOfThePeak(t *testing.T) {
	r := estimateOf(85<<30, nil)
	r.Disk.PeakAfter = 60 << 30
	for i := range int64(8) {
		r.Topics = append(r.Topics, estimate.Topic{Name: fmt.Sprint("slow", i), AdvisedSegmentMS: 86400000, RollSavesBytes: i << 30})
	}
	out := printedEstimate(t, r)
	for _, want := range []string{"save about 7.0 GiB on slow7 (segment.ms=86400000), ", "3.0 GiB on 2 other topics\n", "the projected peak of 60 GiB, not for the 20 GiB that tierfs needs at first"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}

func TestEstimateOfTheBandwidth(t *testing.T) {
	r := estimateOf(85<<30, nil)
	r.Directories = []estimate.Directory{{Path: "/busy", IngestRate: 40 << 20, ReadRate: 30 << 20, MergeRate: 10 << 20}, {Path: "/idle"}}
	out := printedEstimate(t, r)
	for _, want := range []string{
		"/busy needs at least 70 MiB/s: the broker writes about 40 MiB/s, and tierfs would read 30 MiB/s\n",
		"of which up to 10 MiB/s for the backup's merges\n",
		"/idle has too few recent records",
		"a smaller cloud volume can be a slower one",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}

func TestEstimateOfTheTraffic(t *testing.T) {
	r := estimateOf(85<<30, &estimate.Cost{Currency: "USD", StorageGiBMonth: 0.02, Bucket: "a plain bucket"})
	r.Store = estimate.Store{UploadBytesPerMonth: 132 << 40, WritesPerMonth: 4000, ReadsPerMonth: 3000, PeriodicWritesPerMonth: 2000, PeriodicReadsPerMonth: 1000}
	out := printedEstimate(t, r)
	for _, want := range []string{
		"about 132 TiB a month", "4,000 writes or lists and 3,000 reads a month, of which periodic jobs send 2,000 and 1,000",
		"assumes a plain bucket", "would add 630.78 USD", "would add 2,703.36 USD",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}
