package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/realign"
)

// Realignment prints the diverged partitions, and what was or would be done with each.
func Realignment(w io.Writer, r *realign.Report, executed bool) error {
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, in := range r.Unfinished {
		fmt.Fprintf(table, "%s is unfinished; --yes for its topic restores its replicas %v.\n", Printable(in.Name()), in.Replicas)
	}
	if len(r.Partitions) == 0 {
		fmt.Fprintf(table, "No %spartition has diverged.\n", human.When(len(r.Unfinished)+len(r.Uncompared) > 0, "compared "))
		return table.Flush()
	}
	fmt.Fprintln(table, "PARTITION\tWASTED\tPER MONTH\tKEEP\tREPLACE\tACTION")
	var wasted, freed int64
	costs := map[string]float64{}
	for _, d := range r.Partitions {
		cost := "-"
		if d.WastedMonth > 0 {
			cost = fmt.Sprintf("%.2f %s", d.WastedMonth, Printable(d.Currency))
			costs[d.Currency] += d.WastedMonth
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\n", Printable(d.Name()), human.Size(d.WastedBytes), cost,
			d.Leader, strings.Trim(fmt.Sprint(d.Replace), "[]"), realignAction(d, executed))
		wasted += d.WastedBytes
		if d.Realigned || (!executed && d.LeftOut == "") {
			freed += d.WastedBytes
		}
	}
	for _, d := range r.Partitions {
		if d.LeaderDiffers != "" && d.LeftOut == "" && !executed {
			fmt.Fprintf(table, "\n%s: %s\n", Printable(d.Name()), Printable(d.LeaderDiffers))
		}
	}
	fmt.Fprintf(table, "\nExtra copies: %s in %s", human.Size(wasted), quantity(len(r.Partitions), "partition"))
	for _, currency := range slices.Sorted(maps.Keys(costs)) {
		fmt.Fprintf(table, ", %.2f %s per month", costs[currency], Printable(currency))
	}
	if executed {
		fmt.Fprintf(table, ".\nThe store frees %s when the old objects expire.\n", human.Size(freed))
	} else {
		fmt.Fprintf(table, ".\nNothing was changed.%s\n", human.When(freed > 0, " Add --yes to free "+human.Size(freed)+"."))
	}
	return table.Flush()
}

func realignAction(d *realign.Diverged, executed bool) string {
	switch {
	case d.Realigned:
		return "realigned"
	case d.LeftOut != "":
		return "left out: " + Printable(d.LeftOut)
	case executed:
		return "not finished; run the command again"
	case d.Spare != nil:
		return fmt.Sprintf("replace, with a temporary replica on broker %d", *d.Spare)
	}
	return fmt.Sprintf("replace without a spare broker: only %d replicas stay in sync meanwhile", len(d.Replicas)-1)
}

// UncomparedText returns the warning about the partitions that realign could not compare.
func UncomparedText(partitions []string) string {
	n := len(partitions)
	return fmt.Sprintf("%s (%s%s) could not be fully compared, because a replica has no manifest",
		quantity(n, "partition"), strings.Join(partitions[:min(n, 3)], ", "), human.When(n > 3, ", …"))
}
