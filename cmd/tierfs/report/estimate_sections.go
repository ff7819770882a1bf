package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/volume/retention"

	"github.com/dustin/go-humanize"
)

// printEstimatedPeak prints the disk usage to plan for, and how to lower it.
func printEstimatedPeak(w io.Writer, r estimate.Result) {
	fmt.Fprintf(w, "Peak:   about %s with tierfs, a projection of how the active segments grow until they roll\n", human.Size(r.Disk.PeakAfter))
	var savings []retention.RollSaving
	for _, t := range r.Topics {
		savings = append(savings, retention.RollSaving{Topic: t.Name, Roll: time.Duration(t.AdvisedSegmentMS) * time.Millisecond, Bytes: t.RollSavesBytes})
	}
	if advice := retention.RollAdvice(savings); advice != "" {
		fmt.Fprintf(w, "        %s\n", Printable(advice))
	}
}

// printEstimatedBandwidth prints the disk bandwidth to plan for. Each log directory has its own
// figures, because it usually has its own disk.
func printEstimatedBandwidth(w io.Writer, dirs []estimate.Directory) {
	fmt.Fprintln(w, "I/O:    each disk must carry the broker's writes and tierfs' reads")
	for _, d := range dirs {
		if d.IngestRate == 0 {
			fmt.Fprintf(w, "        %s has too few recent records to show its ingest\n", d.Path)
			continue
		}
		fmt.Fprintf(w, "        %s needs at least %s/s: the broker writes about %s/s, and tierfs would read %s/s\n",
			d.Path, human.Size(d.IngestRate+d.ReadRate), human.Size(d.IngestRate), human.Size(d.ReadRate))
		if d.MergeRate > 0 {
			fmt.Fprintf(w, "          of which up to %s/s for the backup's merges\n", human.Size(d.MergeRate))
		}
	}
	fmt.Fprintln(w, "        replicas that share their objects divide the reads, but only those in the named directories count here")
	fmt.Fprintln(w, "        a smaller cloud volume can be a slower one: check its bandwidth before you shrink a disk")
}

// printEstimatedTraffic prints what a store can bill besides storage.
func printEstimatedTraffic(w io.Writer, s estimate.Store) {
	fmt.Fprintf(w, "Upload: about %s a month\n", human.Size(s.UploadBytesPerMonth))
	fmt.Fprintf(w, "        %s writes or lists and %s reads a month, of which periodic jobs send %s and %s\n",
		humanize.Comma(s.WritesPerMonth), humanize.Comma(s.ReadsPerMonth),
		humanize.Comma(s.PeriodicWritesPerMonth), humanize.Comma(s.PeriodicReadsPerMonth))
}

// printAssumedBucket says for which bucket the cost applies, and what another one would add.
func printAssumedBucket(w io.Writer, r estimate.Result) {
	const exampleFee = 0.02
	c := r.Cost
	uploadGiB := float64(r.Store.UploadBytesPerMonth) / (1 << 30)

	fmt.Fprintf(w, "Bucket: the cost assumes %s\n", c.Bucket)
	fmt.Fprintf(w, "        7 days of soft delete, Google's default, would add %s a month\n", moneyText(c, uploadGiB*7/30*c.StorageGiBMonth))
	fmt.Fprintf(w, "        replication, Google's and Azure's default, would add %s a month at %s per GiB, and raise the storage price\n",
		moneyText(c, uploadGiB*exampleFee), moneyText(c, exampleFee))
}

// printEstimatedLimits compares each broker's limits with the segments that its retention leads to.
func printEstimatedLimits(w io.Writer, brokers []estimate.Broker) {
	for _, b := range brokers {
		finding, fix := kafkalimits.Forecast(b.BrokerLimits)
		if fix != "" {
			finding += "; WARNING: Kafka crashes at either limit, so " + fix
		}
		fmt.Fprintf(w, "Limits: the broker of %s also keeps evicted segments open\n", strings.Join(b.Directories, ", "))
		for line := range strings.SplitSeq(finding, "; ") {
			fmt.Fprintf(w, "        %s\n", line)
		}
	}
}

// printEstimatedCompression prints what compression would save, with the largest saving first.
func printEstimatedCompression(w io.Writer, r estimate.Result, c *config.Config) {
	all := r.Store.Compression
	if all.Samples == 0 {
		return
	}
	saved := func(t estimate.Topic) int64 { return t.Compression.UncompressedBytes - t.Compression.CompressedBytes }
	topics := slices.DeleteFunc(slices.Clone(r.Topics), func(t estimate.Topic) bool { return saved(t) <= 0 })
	samples := human.Quantity(int64(all.Samples), "segment")
	if len(topics) == 0 {
		fmt.Fprintf(w, "\nCompression would save nothing, according to samples of %s.\n", samples)
		return
	}
	slices.SortStableFunc(topics, func(a, b estimate.Topic) int { return cmp.Compare(saved(b), saved(a)) })
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "\nTOPIC\tCOMPRESSION\tUNCOMPRESSED\tCOMPRESSED\tDIFFERENCE")
	for _, t := range topics {
		before := t.Compression.UncompressedBytes
		after := t.Compression.CompressedBytes
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n",
			Printable(t.Name), cmp.Or(c.Retention.For(t.Name).Compression, c.Store.Compression),
			human.Size(before), human.Size(after), sizeChange(before, after))
	}
	_ = table.Flush() // the caller's Flush reports the error
	fmt.Fprintf(w, "\nCompression: %s of %s in the store, according to samples of %s\n",
		sizeChange(all.UncompressedBytes, all.CompressedBytes), human.Size(all.UncompressedBytes), samples)
	if cost := r.Cost; cost != nil {
		fmt.Fprintf(w, "             monthly cost: %s\n", costChange(cost, cost.AfterUncompressed, cost.AfterCompressed))
	}
	if r.Store.Bytes > all.CompressedBytes {
		fmt.Fprintln(w, `             "Store" and "Cost" leave out the savings of topics with compression off; try --compression auto`)
	}
}
