package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/human"
)

// ReadLocation says where the bytes of a measurement came from.
type ReadLocation string

// The read locations.
const (
	Raw    ReadLocation = "raw"    // GETs without tierfs
	Cold   ReadLocation = "cold"   // the store, through the mount
	Cached ReadLocation = "cached" // the chunk cache, through the mount
	Local  ReadLocation = "local"  // segments that are not evicted, through the mount
)

// readLocations returns the sources in the order of the report.
func readLocations() []ReadLocation { return []ReadLocation{Raw, Cold, Cached, Local} }

// Report is what `tierfs bench --json` prints.
type Report struct {
	*Plan
	Results []Result `json:"results"`          // by job, then by source
	Ingest  *Ingest  `json:"ingest,omitempty"` // nil unless the run is complete
	// Complete is false if an error or an interruption ended the run before its last measurement.
	Complete bool `json:"complete"`
}

// Result is the measurement of one job with one source.
type Result struct {
	Job       string       `json:"job"`
	Location  ReadLocation `json:"source"`
	ReadBytes int64        `json:"read_size_bytes"`
	Depth     int          `json:"depth"`
	Reads     int64        `json:"reads"`
	MBPerSec  float64      `json:"mb_per_second"` // 1 MB is 1,000,000 bytes
	P50       float64      `json:"p50_ms"`
	P99       float64      `json:"p99_ms"`
	// Gets and ReceivedBytes count the requests to the store during the measurement. They are 0
	// if no segment data was fetched.
	Gets          int64 `json:"gets"`
	ReceivedBytes int64 `json:"received_bytes"`
	// FromMemory is set if the kernel did not report that the bytes were read from a disk.
	FromMemory bool `json:"from_memory"`
	// Failed says why the reads did not come from Location, or measure a busy machine. It is empty if the
	// check passed.
	Failed string `json:"failed,omitempty"`

	order int // of the job
}

// addResult adds a result, and keeps the results in the order of the report.
func (r *run) addResult(j job, location ReadLocation, s sample) {
	milliseconds := func(percent int64) float64 {
		return float64(s.latencies.percentile(percent)) / float64(time.Millisecond)
	}
	result := Result{
		Job: j.name, Location: location, ReadBytes: j.size, Depth: max(j.depth, 1), Reads: s.latencies.count(),
		MBPerSec: float64(s.bytes) / 1e6 / s.elapsed.Seconds(), P50: milliseconds(50), P99: milliseconds(99),
		FromMemory: fromMemory(location, s), Failed: check(j, location, s), order: slices.Index(r.jobs, j),
	}
	if result.Failed == "" && s.daemon.cpu.contended() && slowerThanCold(result, r.results) {
		result.Failed = "slower than the cold reads, while other programs took most of the CPU time; run again on a quiet machine"
	}
	if fetchedAny(s) {
		result.Gets, result.ReceivedBytes = s.daemon.gets, s.daemon.received
	}
	if location == Raw {
		result.ReadBytes, result.Depth = r.rawShape(j)
		result.Gets, result.ReceivedBytes = result.Reads, s.bytes
	}
	r.results = append(r.results, result)
	slices.SortFunc(r.results, func(a, b Result) int {
		return cmp.Or(a.order-b.order, slices.Index(readLocations(), a.Location)-slices.Index(readLocations(), b.Location))
	})
}

// failedCheck returns the first failed check as an error.
func (r Report) failedCheck() error {
	for _, result := range r.Results {
		if result.Failed != "" {
			return fmt.Errorf("%w: %s: %s; do not rely on the figures marked FAILED", ErrCheck, result.Job, result.Failed)
		}
	}
	return nil
}

// Print describes the plan for people.
func (p *Plan) Print(w io.Writer) error {
	var out strings.Builder
	fmt.Fprintf(&out, "upload    %s of Kafka segments to %s\n", bytesText(p.UploadBytes), p.Store)
	fmt.Fprintf(&out, "          and up to %s of random bytes, to measure the ingest\n", bytesText(p.IngestBytes))
	fmt.Fprintf(&out, "download  up to %s, plus the upload if the store has to be read back to verify it\n", bytesText(p.DownloadBytes))
	fmt.Fprintf(&out, "scratch   %s in %s (%s); this disk decides the cached and local figures\n", bytesText(p.DiskBytes), p.Dir, p.Disk)
	fmt.Fprintf(&out, "settings  only store, upload, fetch and cache tuning apply: %s\n", cmp.Or(strings.Join(p.Tuning, ", "), "default tuning"))
	fmt.Fprintf(&out, "fio       %s\n", p.Fio)
	for _, warning := range p.Warnings {
		fmt.Fprintf(&out, "warning   %s\n", warning)
	}
	out.WriteString("The scratch prefix and the scratch directory are deleted at the end, also after Ctrl-C.\n")
	_, err := io.WriteString(w, out.String())
	return err
}

// Print writes the results as a table with a bar chart, and a verdict. Each job has its own scale.
func (r Report) Print(w io.Writer) error {
	const line = "%-24s %8s %8s %8s %7s %5s  %s"
	fastest := map[string]float64{}
	for _, result := range r.Results {
		fastest[result.Job] = max(fastest[result.Job], result.MBPerSec)
	}
	var out strings.Builder
	for i, result := range r.Results {
		if i == 0 || result.Job != r.Results[i-1].Job {
			fmt.Fprintf(&out, "\n"+line+"\n", result.Job, "MB/s", "p50 ms", "p99 ms", "reads", "GETs", "MB/s, longer is faster")
		}
		fmt.Fprintf(&out, line+"\n", "  "+result.label(),
			figure(result.MBPerSec), figure(result.P50), figure(result.P99),
			fmt.Sprint(result.Reads), fmt.Sprint(result.Gets), human.Bar(result.MBPerSec/fastest[result.Job]))
		if result.Failed != "" {
			fmt.Fprintf(&out, "    FAILED: %s\n", result.Failed)
		}
	}
	if in := r.Ingest; in != nil {
		fmt.Fprintf(&out, "\n%-24s %8s\n", "ingest, PUTs of "+bytesText(in.ObjectBytes), "MB/s")
		fmt.Fprintf(&out, "  %-22s %8s\n", "1 connection", figure(in.OneConnection))
		fmt.Fprintf(&out, "  %-22s %8s\n", human.Quantity(int64(in.Connections), "connection"), figure(in.MBPerSec))
	}
	out.WriteString("\n")
	if slices.ContainsFunc(r.Results, func(result Result) bool { return result.FromMemory }) {
		out.WriteString("* Probably read from memory: the kernel counted few or no reads from a disk.\n")
	}
	slowDisk := slices.ContainsFunc(r.Results, func(result Result) bool { return slowerThanCold(result, r.Results) })
	switch {
	case !r.Complete:
		out.WriteString("Incomplete: the run ended early, so some measurements and their checks are missing.\n")
	case r.failedCheck() != nil:
	case slowDisk:
		out.WriteString("Some cached or local reads were slower than cold ones: the scratch disk is busy, or slower than the store.\n")
	default:
		out.WriteString("Checks passed: all cold reads came from the store, and no cached or local read did.\n")
	}
	out.WriteString("\n" + r.verdict() + "\n")
	_, err := io.WriteString(w, out.String())
	return err
}

func (r Result) label() string {
	switch {
	case r.Location == Raw && r.order == 0:
		return fmt.Sprintf("raw GETs, %d x %d MiB", r.Depth, r.ReadBytes>>20)
	case r.Location == Raw:
		return "raw GETs"
	case r.FromMemory:
		return "tierfs, " + string(r.Location) + " *"
	}
	return "tierfs, " + string(r.Location)
}

// figure formats a number with about three significant digits.
func figure(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v >= 1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.3f", v)
}
