package report

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// Clusters prints the problems of each cluster, and then its volumes and totals unless
// onlyProblems is set. Every text from the store passes through printable.
func Clusters(w io.Writer, r *overview.Report, location string, onlyProblems bool) error {
	for i, c := range r.Clusters {
		fmt.Fprintf(w, "%scluster %s in %s\n", human.When(i > 0, "\n"), Printable(cmp.Or(c.ID, "without an id")), location)
		printClusterProblems(w, &c, r.Now)
		if onlyProblems {
			continue
		}
		if err := printClusterVolumes(w, &c, r.Now); err != nil {
			return err
		}
		printClusterExclusions(w, &c)
		if err := printClusterTotals(w, &c.Totals); err != nil {
			return err
		}
	}
	if !onlyProblems {
		fmt.Fprint(w, "\nThe figures of a volume are as old as its AGE. SAVED: what sharing saves in the store.\n")
	}
	return nil
}

func printClusterProblems(w io.Writer, c *overview.Cluster, now time.Time) {
	out := newTextBlock(w)
	if len(c.Problems) == 0 {
		out.line(green, "OK", "nothing is wrong with "+quantity(c.Totals.Volumes, "volume"))
	}
	for _, p := range c.Problems {
		colour := yellow
		if p.Severity == status.SeverityError {
			colour = red
		}
		out.line(colour, strings.ToUpper(string(p.Severity)),
			Printable(p.Affects[0]+": "+p.Problem.Problem)+since(p.Since, now))
		if len(p.Affects) > 1 {
			out.line("", "also on", Printable(strings.Join(p.Affects[1:], ", ")))
		}
		out.line("", "what to do", Printable(p.Fix))
		if p.Detail != "" {
			out.line("", "details", Printable(p.Detail))
		}
	}
	switch {
	case c.ID == "" || c.BrokersChecked:
	case !slices.ContainsFunc(c.Volumes, brokerMayRun):
		out.line("", "not checked", "whether every broker has a mount: no mount reports a running broker, which could list the others")
	default:
		out.line("", "not checked", "whether every broker runs and has a mount: no mount reports a connection to Kafka (kafka.bootstrap_servers)")
		if slices.ContainsFunc(c.Volumes, func(v overview.Volume) bool { return v.Summary != nil && v.Summary.Backup == "on" }) {
			out.line("", "not saved", "the backup gets no group offsets, topic settings and ACLs without that connection")
		}
	}
}

func brokerMayRun(v overview.Volume) bool {
	mountless := v.Health == overview.Silent || v.Health == overview.Unmounted || v.Health == overview.Replaced
	return !v.Clone && !mountless && !slices.Contains(v.Problems, "broker-down")
}

func printClusterVolumes(w io.Writer, c *overview.Cluster, now time.Time) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "\nNODE\tHOST\tVOLUME\tVERSION\tHEALTH\tAGE\tDISK\tLOCAL\tREMOTE\tSAVED\tBACKUP AGE\tPROBLEMS")
	for _, v := range c.Volumes {
		var version, age, disk, local, remote, saved, backup string
		if s := v.Summary; s != nil {
			version = s.Version
			age = duration(now.Sub(v.Published))
			disk = diskShare(s.Sizes)
			local = human.Size(s.LocalLogSize())
			remote = human.Size(s.Remote)
			saved = human.Size(s.Saved)
			backup = backupAge(s)
		}
		health := string(v.Health)
		if v.Severity != "" {
			health = strings.ToUpper(health)
		}
		cells := []string{v.Node, v.Host, v.Name + human.When(v.Clone, " (clone)"), version, health, age, disk, local, remote, saved, backup, strings.Join(v.Problems, ", ")}
		for i, cell := range cells {
			cells[i] = Printable(cmp.Or(cell, "-"))
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	return table.Flush()
}

// printClusterExclusions prints what the backups of the volumes leave out.
func printClusterExclusions(w io.Writer, c *overview.Cluster) {
	volumes := map[string][]string{} // by the text of an exclusion
	for _, v := range c.Volumes {
		if v.Summary == nil {
			continue
		}
		for _, e := range v.Summary.BackupExcluded {
			text := health.ExclusionText(e)
			volumes[text] = append(volumes[text], v.Name)
		}
	}

	for _, text := range slices.Sorted(maps.Keys(volumes)) {
		fmt.Fprintf(w, "\nNot backed up by %s: %s\n", Printable(strings.Join(volumes[text], ", ")), Printable(text))
	}
}

func diskShare(s summary.Sizes) string {
	if s.DiskSize == 0 {
		return "unknown"
	}
	return human.Percent(float64(s.DiskUsed), float64(s.DiskSize)) + " of " + human.Size(s.DiskSize)
}

func backupAge(s *summary.Summary) string {
	if s.Backup == "on" {
		return secondsAsDuration(s.BackupAgeSeconds).String() + human.When(len(s.BackupExcluded) > 0, " (partial)")
	}
	return cmp.Or(s.Backup, "off")
}

func printClusterTotals(w io.Writer, totals *overview.Totals) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	t := statusTable{table}
	fmt.Fprintln(table)
	if totals.Summaries < totals.Volumes {
		t.row("totals", "incomplete: they include %d of %s", totals.Summaries, quantity(totals.Volumes, "volume"))
	}
	if totals.Summaries == 0 {
		return table.Flush()
	}
	// The totals leave out the disks of dead volumes.
	if totals.DiskSize > 0 || totals.Local+totals.Remote > 0 {
		t.row("log size", "%s, in all replicas", logSize(totals.LocalLogSize(), totals.Remote))
	}
	if totals.DiskSize > 0 {
		t.row("disks", "%s used", diskShare(totals.Sizes))
	}
	t.row("store", "about %s; sharing saves about %s", storedText(totals.Stored, totals.Tails, totals.Removed), human.Size(totals.Saved))
	if totals.SharingRatio > 0 {
		t.row("sharing ratio", "%.2f bytes stored per byte of recent segments", totals.SharingRatio)
	} else {
		t.row("sharing ratio", "not measured")
	}
	for _, c := range totals.Costs {
		t.row("cost", "%s%s", costText(&c.Cost),
			human.When(c.Volumes < totals.Volumes, fmt.Sprintf(" (%d of %d volumes)", c.Volumes, totals.Volumes)))
	}
	if len(totals.Costs) == 0 {
		t.row("cost", "unknown: set [prices] in the mounts' settings")
	}
	return table.Flush()
}
