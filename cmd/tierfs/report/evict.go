package report

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
)

// Eviction is what `tierfs evict --json` prints.
type Eviction struct {
	DryRun bool `json:"dry_run"`
	admin.EvictResult
	Stayed []Explained `json:"stayed"`
}

// Explained is a reason why segments have stayed local, with its explanation.
type Explained struct {
	admin.Stayed
	Explanation string `json:"explanation"`
}

// ExplainEviction adds the explanation to each reason why segments have stayed local.
func ExplainEviction(result admin.EvictResult, dryRun bool) Eviction {
	r := Eviction{DryRun: dryRun, EvictResult: result, Stayed: []Explained{}}
	for _, s := range result.Stayed {
		r.Stayed = append(r.Stayed, Explained{s, health.ExplainReason(s.Reason)})
	}
	return r
}

// Evicted prints what `tierfs evict` has done, and why other segments have stayed local.
func Evicted(w io.Writer, r Eviction) {
	uploaded := "uploaded"
	shared := "shared"
	evicted := "evicted"
	repaired := "repaired"
	stayed := "stayed"
	if r.DryRun {
		uploaded = "would upload"
		shared = "would share"
		evicted = "would evict"
		repaired = "would repair"
		stayed = "would stay"
	}
	if r.DryRun && r.Uploaded > 0 {
		uploaded += " at most" // another replica may have uploaded them
	}
	if r.Repaired > 0 {
		fmt.Fprintf(w, "%s %s (replaced by the intact objects)\n", repaired, human.Segments(r.Repaired, r.RepairedBytes))
	}
	fmt.Fprintf(w, "%s %s%s\n", uploaded, human.Segments(r.Uploaded, r.UploadedBytes),
		already("in the store", r.UploadedBefore, r.UploadedBeforeBytes))
	if r.Shared > 0 {
		fmt.Fprintf(w, "%s %s (uploaded by other replicas)\n", shared, human.Segments(r.Shared, r.SharedBytes))
	}
	fmt.Fprintf(w, "%s %s%s\n", evicted, human.Segments(r.Evicted, r.EvictedBytes),
		already("evicted", r.EvictedBefore, r.EvictedBeforeBytes))
	for _, s := range r.Stayed {
		fmt.Fprintf(w, "\n%s local: %s (%s)\n  %s\n", stayed, human.Segments(s.Segments, s.Bytes), health.ReasonLabel(s.Reason), s.Explanation)
	}
}

// already describes the segments that were done before the command began. It returns "" if there
// were none.
func already(done string, n, bytes int64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" (%s already %s)", human.Segments(n, bytes), done)
}

// Rehydrated prints the result of `tierfs rehydrate`. off is its flag --off.
func Rehydrated(w io.Writer, result admin.RehydrateResult, off bool) error {
	fmt.Fprintf(w, "rehydrated %s\n", human.Segments(result.Segments, result.Bytes))
	if off {
		fmt.Fprintf(w, "tiering is off for %s; the objects of %s will be deleted after retention.delete_grace\n",
			human.Quantity(result.Partitions, "partition"), human.Quantity(result.Deleted, "segment"))
	}
	if result.AllTopics {
		fmt.Fprintln(w, "topics that are created later are not tiered either, until you unmount; an unmount deletes the volume's objects at once")
	}
	if len(result.Stayed) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "STILL REMOTE BECAUSE\tSEGMENTS\tSIZE")
	for _, s := range result.Stayed {
		fmt.Fprintf(table, "%s\t%d\t%s\n", health.ReasonLabel(s.Reason), s.Segments, human.Size(s.Bytes))
	}
	return table.Flush()
}
