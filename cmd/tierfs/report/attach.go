package report

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Plan says what a plan does.
func Plan(w io.Writer, plan *attachplan.Plan) {
	fmt.Fprintf(w, "plan %s: from cluster %s in %s to cluster %s%s%s%s\n", plan.ID, plan.Source.Cluster, plan.Source.Store, plan.Target.Cluster,
		human.When(!plan.Until.IsZero(), ", until "+human.Time(plan.Until)),
		human.When(!plan.At.IsZero(), ", as of "+PointTime(plan.At)), human.When(plan.IncludeRemoved, ", with removed records"))
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "TOPIC\tPARTITIONS\tREPLICAS\tOFFSETS\tREFERENCED\tCOPIED PER REPLICA\tPOLICY\tRETENTION.MS")
	for _, t := range plan.Topics {
		var offsets, referenced, copied int64
		for _, p := range t.Partitions {
			offsets += p.End - p.Start
			referenced += p.ReferencedBytes
			copied += p.CopiedBytes
		}
		fmt.Fprintf(table, "%s%s\t%d\t%d\t%d\t%s\t%s\t%s\t%s\n", t.Name, human.When(t.Name != t.SourceName, " (was "+t.SourceName+")"), len(t.Partitions),
			len(t.Partitions[0].Replicas), offsets, human.Size(referenced), human.Size(copied), cmp.Or(t.Configs["cleanup.policy"], "-"), cmp.Or(t.Configs["retention.ms"], "-"))
	}
	_ = table.Flush() // an error means that the output is closed
	if saved, point := plan.Source.StateCaptured, plan.RecoveryPoint.Captured; !point.IsZero() {
		fmt.Fprintf(w, "from the cluster state saved %s: settings, %s\n", SavedAt(saved), quantity(len(plan.ACLs), "ACL"))
		fmt.Fprintf(w, "from the recovery point of %s: offsets of %s\n", SavedAt(point), quantity(len(plan.Groups), "group"))
	} else if !saved.IsZero() {
		fmt.Fprintf(w, "from the cluster state saved %s: settings, offsets of %s, %s\n", SavedAt(saved), quantity(len(plan.Groups), "group"), quantity(len(plan.ACLs), "ACL"))
	}
	for i := range plan.Topics {
		t := &plan.Topics[i]
		missing, aborted, findings := sumPartitions(attach.Compare(t))
		if missing+aborted+findings > 0 {
			fmt.Fprintf(w, "note: %s: offsets known to be missing at the ends: %d; open transactions to abort: %d; findings: %d\n", t.Name, missing, aborted, findings)
		}
	}
	for _, note := range slices.Concat(plan.Incomplete, plan.Notes, plan.ManagedNotes, attach.PointNotes(plan)) {
		fmt.Fprintln(w, "note: "+note)
	}
	if skips := attach.Skips(plan); len(skips) > 0 {
		fmt.Fprintf(w, "note: group offsets that are before the start of their logs, and skip records: %d\n", len(skips))
	}
}

func sumPartitions(partitions []attach.PartitionResult) (missing, aborted, findings int64) {
	for _, p := range partitions {
		missing += p.Missing
		aborted += int64(len(p.Aborted))
		findings += int64(len(p.Findings))
	}
	return missing, aborted, findings
}

// printDifferences prints how the partitions of a topic differ from the source's.
func printDifferences(w io.Writer, topic string, partitions []attach.PartitionResult) {
	for _, p := range partitions {
		name := attach.Partition{Topic: topic, Number: p.Partition}
		if p.Missing > 0 {
			fmt.Fprintf(w, "missing: %s ends at offset %d, but the source had reached at least %d\n", name, p.End, p.End+p.Missing)
		}
		for _, first := range p.Aborted {
			fmt.Fprintf(w, "aborted: %s: the transaction that began at offset %d is open at the end of the attached log\n", name, first)
		}
		for _, first := range p.Committed {
			fmt.Fprintf(w, "committed: %s: the transaction that began at offset %d is open at the end of the attached log, but the source had committed it\n", name, first)
		}
		for _, text := range p.Findings {
			fmt.Fprintf(w, "note: %s: %s\n", name, text)
		}
	}
}

// printNotApplied prints the commands for the saved ACLs and quotas that are not restored.
func printNotApplied(w io.Writer, commands []string) {
	for _, line := range commands {
		fmt.Fprintln(w, "not applied: "+line)
	}
}

// printFailed prints what the attached topics lack and the topics that are not attached, and returns
// an error if there is any of them.
func printFailed(w io.Writer, lacking []string, problems []attach.Problem) error {
	for _, text := range lacking {
		fmt.Fprintln(w, "incomplete: "+text)
	}
	topics := map[string]bool{}
	for _, p := range problems {
		topics[p.Topic] = true
		fmt.Fprintf(w, "not attached: %s: %s\n", p.Topic, p.Text)
	}
	switch {
	case len(topics) > 0:
		return fmt.Errorf("%s cannot be attached; %s: %s", quantity(len(topics), "topic"), problems[0].Topic, problems[0].Text)
	case len(lacking) > 0:
		return errors.New("the result is incomplete: " + lacking[0])
	}
	return nil
}

// Attached prints the outcome, and returns an error unless it is complete.
func Attached(w io.Writer, report *attach.Report) error {
	for _, t := range report.Topics {
		printDifferences(w, t.Name, t.Partitions)
	}
	for _, s := range report.Skipped {
		fmt.Fprintf(w, "skipped: group %q resumes in %s after offsets %d to %d, which the attached log does not have; their results may be missing\n",
			s.Group, attach.Partition{Topic: s.Topic, Number: s.Partition}, s.From, s.To-1)
	}
	for _, note := range report.Notes {
		fmt.Fprintln(w, "note: "+note)
	}
	printNotApplied(w, report.NotApplied)
	problems := slices.Clone(report.Problems)
	groups := 0
	for _, g := range report.Groups {
		if g.Kept > 0 {
			fmt.Fprintf(w, "note: group %q already has other offsets in %s, which were not changed\n", g.Name, quantity(g.Kept, "partition"))
		}
		if g.Problem != "" {
			problems = append(problems, fmt.Sprintf("group %q: %s", g.Name, g.Problem))
		} else if g.Committed > 0 {
			groups++
		}
	}
	err := printFailed(w, problems, report.Failed)
	if len(report.Topics) > 0 {
		printAttachedSummary(w, report, groups)
	}
	return err
}

func printAttachedSummary(w io.Writer, report *attach.Report, groups int) {
	partitions, existed := 0, 0
	for _, t := range report.Topics {
		if t.Existed {
			existed++
		} else {
			partitions += len(t.Partitions)
		}
	}
	printAlreadyAttached(w, existed)
	if created := len(report.Topics) - existed; created > 0 {
		fmt.Fprintf(w, "attached %s with %s, and verified all replicas\n", quantity(created, "topic"), quantity(partitions, "partition"))
	}
	if point := report.RecoveryPoint.Captured; !point.IsZero() {
		fmt.Fprintf(w, "restored %s, as saved %s\n", quantity(report.ACLs, "ACL"), SavedAt(report.StateCaptured))
		printRestoredGroups(w, groups, point)
	} else if !report.StateCaptured.IsZero() {
		fmt.Fprintf(w, "restored the offsets of %s and %s, as saved %s\n", quantity(groups, "group"), quantity(report.ACLs, "ACL"), SavedAt(report.StateCaptured))
	}
}

func printAlreadyAttached(w io.Writer, topics int) {
	if topics > 0 {
		fmt.Fprintf(w, "already attached by an earlier run: %s, to which no records were added; to refresh a topic, delete it and attach it again\n", quantity(topics, "topic"))
	}
}

// PrepareCommand prints the command that prepares a plan on its brokers. planFile may be empty.
func PrepareCommand(w io.Writer, plan *attachplan.Plan, planFile string) {
	fmt.Fprintf(w, "next, on %s: tierfs attach --plan %s MOUNTPOINT\n", brokerList(plan.Nodes()), human.ShellQuote(cmp.Or(planFile, "FILE")))
}

func brokerList(nodes []int32) string {
	var ids []string
	for _, node := range nodes {
		ids = append(ids, strconv.Itoa(int(node)))
	}
	return "broker" + human.When(len(ids) > 1, "s") + " " + strings.Join(ids, ", ")
}

// Prepared prints what the mounts have prepared, and the command that creates the topics.
// It returns that command.
func Prepared(w io.Writer, plan *attachplan.Plan, planFile string, mounts []attach.Mount, results []attach.MountResult) string {
	others := plan.Nodes()
	unopened := false
	for _, m := range results {
		unopened = unopened ||
			slices.ContainsFunc(m.Partitions, func(p admin.AttachedPartition) bool { return !p.Opened })
		fmt.Fprintf(w, "%s: prepared %s for broker %d\n", m.Mountpoint, quantity(len(m.Partitions), "partition"), m.Node)
		others = slices.DeleteFunc(others, func(node int32) bool { return node == m.Node })
	}
	next := "tierfs attach --plan " + human.ShellQuote(planFile) + " --execute"
	if file := plan.Target.CommandConfig; file != "" {
		next += " --command-config " + human.ShellQuote(file)
	}
	var stores []string
	for _, m := range mounts {
		stores = append(stores, m.Store)
	}
	stores = slices.Compact(slices.Sorted(slices.Values(stores)))
	if !slices.Equal(stores, []string{plan.Source.Store}) {
		for _, url := range stores {
			next += " --target-store " + human.ShellQuote(url)
		}
	}
	if unopened {
		fmt.Fprintln(w, "if a broker restarts before the plan is executed, its directories are removed, and must be prepared again")
	}
	fmt.Fprintf(w, "next%s: %s\n", human.When(len(others) > 0, ", once the plan is also prepared on "+brokerList(others)), next)
	return next
}

// Discarded prints what each mount has removed of a plan.
func Discarded(w io.Writer, results []attach.MountResult) {
	for _, m := range results {
		removed, opened := 0, 0
		for _, one := range m.Partitions {
			if one.Opened {
				opened++
			} else if one.Refused == "" {
				removed++
			}
		}
		fmt.Fprintf(w, "%s: removed %s%s\n", m.Mountpoint, quantity(removed, "unused partition"),
			human.When(opened > 0, fmt.Sprintf(", and kept %d that the broker has opened", opened)))
	}

}

// Proposal prints a plan that is not carried out. It returns an error if a topic is left out, or
// if the plan is incomplete.
func Proposal(w io.Writer, proposal *attach.Proposal) error {
	plan := proposal.Plan
	if len(plan.Topics) > 0 {
		Plan(w, plan)
	}
	for i := range plan.Topics {
		printDifferences(w, plan.Topics[i].Name, attach.Compare(&plan.Topics[i]))
	}
	printNotApplied(w, plan.NotApplied)
	printAlreadyAttached(w, len(proposal.Attached))
	for _, text := range proposal.Warnings {
		fmt.Fprintln(w, "note: "+text)
	}
	for _, e := range proposal.Existing {
		fmt.Fprintf(w, "exists: %s: %s\n", e.Topic, e.Text)
	}
	return printFailed(w, plan.Incomplete, proposal.LeftOut)
}
