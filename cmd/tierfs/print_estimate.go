package main

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/broker/kafkalimits"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// wholeCents rounds an amount as it is printed, so that a difference agrees with its two amounts.
func wholeCents(amount float64) float64 { return math.Round(amount*100) / 100 }

// costChange describes the difference between two amounts of money.
func costChange(c *estimate.Cost, before, after float64) string {
	before = wholeCents(before)
	after = wholeCents(after)
	if before == after {
		return "about the same"
	}
	return change(before, after, moneyText(c, math.Abs(before-after)))
}

// printEstimatedPeak prints the disk usage to plan for, and how to lower it.
func printEstimatedPeak(w io.Writer, r estimate.Result) {
	fmt.Fprintf(w, "Peak:   about %s with tierfs, a projection of how the active segments grow until they roll\n", human.Size(r.Disk.PeakAfter))
	var savings []retention.RollSaving
	for _, t := range r.Topics {
		savings = append(savings, retention.RollSaving{Topic: t.Name, Roll: time.Duration(t.AdvisedSegmentMS) * time.Millisecond, Bytes: t.RollSavesBytes})
	}
	if advice := retention.RollAdvice(savings); advice != "" {
		fmt.Fprintf(w, "        %s\n", printable(advice))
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

// printEstimateVerdict sums up an estimate in a sentence about the disk and one about the cost.
func printEstimateVerdict(w io.Writer, r estimate.Result) {
	fmt.Fprint(w, "Verdict: ")
	if n := len(r.Unreadable); n > 0 {
		fmt.Fprintf(w, "This is incomplete, because %s could not be read.\n         ", human.Quantity(int64(n), "directory"))
	}
	if len(r.Topics) == 0 {
		fmt.Fprintln(w, "There are no segments to base an estimate on.")
		return
	}
	fmt.Fprintln(w, diskVerdict(r.Disk))
	if r.Disk.PeakAfter > r.Disk.After {
		fmt.Fprintf(w, "         Size the disk for the projected peak of %s, not for the %s that tierfs needs at first.\n",
			human.Size(r.Disk.PeakAfter), human.Size(r.Disk.After))
	}
	if r.Cost != nil {
		fmt.Fprintln(w, "         "+costVerdict(r.Cost))
	}
}

func diskVerdict(d estimate.Disk) string {
	switch {
	case d.Moved == 0:
		return "tierfs would save no disk space now, because it would evict nothing."
	case d.Saved <= 0:
		return fmt.Sprintf("tierfs would save no disk space, because it would evict %s and need up to %s itself.",
			human.Size(d.Moved), human.Size(d.Cache+d.Overhead))
	}
	return fmt.Sprintf("tierfs would free %s of disk space (%s).", human.Size(d.Saved), human.Percent(float64(d.Saved), float64(d.Before)))
}

func costVerdict(c *estimate.Cost) string {
	before := wholeCents(c.Before)
	after := wholeCents(c.After)
	switch {
	case after == before:
		return fmt.Sprintf("The monthly cost would change by less than %s, not counting cold reads.", moneyText(c, 0.01))
	case after < before:
		return fmt.Sprintf("The monthly cost would fall by %s (%s), not counting cold reads.", moneyText(c, before-after), human.Percent(before-after, before))
	case c.After-c.AfterRequests < c.Before:
		return fmt.Sprintf("The monthly cost would rise by %s, because the requests cost more than the rest saves.", moneyText(c, after-before))
	}
	return fmt.Sprintf("The monthly cost would rise by %s, not counting cold reads.", moneyText(c, after-before))
}
