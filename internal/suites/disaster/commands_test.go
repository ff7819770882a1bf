package disaster

import (
	"errors"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/recovery/restore"
)

// This file, attach_test.go and at_test.go are the only ones that call the recovery commands.

func location(prefix string) string { return "s3://bucket/" + prefix }

func reportsOf(findings []catalog.Finding) (reports []report) {
	for _, f := range findings {
		r := report{
			partition: f.Partition, from: f.From, to: f.To, subject: otherSubject,
			notice: f.Kind.Severity() == catalog.Notice, loss: f.Kind.Severity() == catalog.Loss, text: string(f.Kind) + ": " + f.Text,
		}
		switch {
		case r.loss, f.Kind == catalog.NotUploaded, f.Kind == catalog.Pending, f.Kind == catalog.Cut:
			r.subject = missingRecords
		case f.Kind == catalog.Skipped:
			r.subject, r.notice = skippedRecords, true // an operator has accepted that gap
		case f.Kind == catalog.UnknownStart:
			r.subject = uncertainStart
		case f.Kind == catalog.OpenTransaction:
			r.subject = openTransaction
		}
		reports = append(reports, r)
	}
	return reports
}

func (w *world) restore(from, into *broker, policy gapPolicy) outcome {
	root := w.openDir(into.dir)
	defer unix.Close(root)
	options := restore.Options{
		Root: root, Store: into.store(), Prefix: w.prefix, SharePrefix: w.prefix, Location: location(w.prefix),
		Volume: from.name, Explicit: true, BrokerOnly: true, TakeOver: from.name == into.name, Log: w.logger("restore"),
		Gaps: map[gapPolicy]restore.Gaps{refuseGaps: restore.RefuseGaps, truncateAtGaps: restore.TruncateAtGaps, keepGaps: restore.KeepGaps}[policy],
	}
	if from.name != into.name {
		options.As = into.name
	}
	result, err := restore.Run(w.t.Context(), options)
	return outcome{failed: err != nil && !errors.Is(err, restore.ErrIncomplete), err: err, reports: reportsOf(result.Findings)}
}

func (w *world) runSeedCommand(b *broker, name string, topicIDs map[string]string) outcome {
	ctx := w.t.Context()
	w.must(b.volume.Seeder.Check(ctx))
	options := replicaseed.FindOptions{Volume: b.volume, Store: b.store(), Prefix: w.prefix, SharePrefix: w.prefix, TopicIDs: topicIDs}
	found, err := replicaseed.Find(ctx, options, []string{name})
	w.must(err)
	err = found[0].Seed(ctx, b.volume, func() {})
	return outcome{failed: err != nil, err: err, reports: reportsOf(found[0].Findings)}
}

func (w *world) checkAndRepair(b *broker) (result outcome) {
	root := w.openDir(b.dir)
	defer unix.Close(root)
	lock, err := backing.Lock(root)
	w.must(err)
	defer unix.Close(lock)
	kafka, err := backing.BrokerOf(root, layout.Kafka, 0)
	w.must(err)
	add := func(file, text string) {
		result.reports = append(result.reports, report{partition: path.Dir(file), from: baseOf(file), to: baseOf(file), text: text})
	}
	options := check.RepairOptions{
		Options: check.Options{
			Root: root, Store: b.store(), Rules: kafka, Deep: true,
			Report: func(f check.Finding) { add(f.Path, f.Problem) }, Progress: func(check.Progress) {},
		},
		Prefix: w.prefix, Repaired: func(file, done string) { add(file, "repaired: "+done) },
	}
	if b.shares {
		options.SharedDir = bucket.GroupDir(w.prefix, clusterID)
	}
	_, result.err = check.Repair(w.t.Context(), options)
	result.failed = result.err != nil
	return result
}

func (w *world) gc(b *broker) error {
	options := gc.Options{Store: b.store(), Prefix: w.prefix, SharePrefix: w.prefix, Wait: shareWait}
	plan, err := gc.Prepare(w.t.Context(), options, gc.Target{Volume: b.name, Earlier: b.replaced})
	if err == nil {
		for _, p := range w.partitions { // the operator has accepted the loss
			if slices.ContainsFunc(plan.Lost, func(r catalog.Range) bool { return r.Partition == p.name }) {
				p.secured, p.securedStart = nil, 0
			}
			if plan.Refusal == nil && p.leader == nil { // gc may remove the last volume that knows the log start offset
				p.securedStart = 0
			}
			for _, r := range filter(plan.Lost, func(r catalog.Range) bool { return r.Partition == p.name }) {
				p.giveUp(r.From, r.To)
			}
		}
		_, err = plan.Run(w.t.Context())
	}
	return err
}

// keptForOthers reports whether gc has said that other volumes need some objects of the volume.
func keptForOthers(err error) bool { return errors.Is(err, gc.ErrNeeded) }

// inUse reports whether gc has refused because a mount may use the volume.
func inUse(err error) bool { return errors.Is(err, gc.ErrInUse) }

// undecided reports whether gc has refused because a manifest that it needs is missing.
func undecided(err error) bool { return errors.Is(err, gc.ErrUndecided) }
