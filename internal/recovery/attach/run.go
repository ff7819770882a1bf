package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Run attaches topics in one step. mounts are those of all brokers, or none: Run then reaches them
// through the target's stores. Run calls announce with the plan before it builds a directory.
//
// If an earlier Run with the same selection was interrupted, Run first finishes the topics that it
// created, and announces that plan too if it creates ACLs. All other topics get a new plan, because the
// store may have more records by now.
func Run(ctx context.Context, target Target, mounts []Mount, o Options, announce func(*Proposal)) (report *Report, err error) {
	err = target.reach(ctx, mounts, func(ctx context.Context, mounts []Mount, set mountSet) (err error) {
		report, err = runOn(ctx, target, mounts, set, o, announce)
		return err
	})
	return report, err
}

func runOn(ctx context.Context, target Target, mounts []Mount, set mountSet, o Options, announce func(*Proposal)) (*Report, error) {
	proposal, resumed, err := decide(ctx, target, mounts, o)
	if err != nil {
		return nil, err
	}
	report := &Report{}
	defer report.pruneNotApplied(proposal.Plan.Target)
	for _, e := range resumed {
		acls, err := e.reviewACLs(ctx, proposal.state)
		if err != nil {
			return nil, err
		}
		if len(acls) > 0 {
			e.plan.Notes = append(e.plan.Notes, acls...)
			announce(&Proposal{Plan: e.plan})
		}
		if err := e.finish(ctx, nil); err != nil {
			return nil, err
		}
		if err := e.discardUnused(ctx, set); err != nil {
			return nil, err
		}
		if len(e.report.Topics)+len(e.report.Failed) > 0 {
			report.add(e.report)
		}
	}
	report.add(&Report{Failed: proposal.LeftOut})
	if len(proposal.Plan.Topics) == 0 {
		return report, nil
	}
	announce(proposal)
	e := newExecution(target, proposal.Plan)
	err = set.prepare(ctx, e.plan)
	if err == nil {
		err = e.run(ctx)
	}
	if err = errors.Join(err, e.discardUnused(ctx, set)); err != nil {
		return nil, err
	}
	report.add(e.report)
	return report, nil
}

// Preview returns what [Run] would do with the same arguments. It changes nothing.
func Preview(ctx context.Context, target Target, mounts []Mount, o Options) (*Proposal, error) {
	cluster, mounts, err := target.findMounts(ctx, mounts)
	if err != nil {
		return nil, err
	}
	o.dryRun = true
	proposal, resumed, err := decide(ctx, target, mounts, o)
	if err != nil {
		return nil, err
	}
	if err := target.checkMounted(cluster, mounts); err != nil {
		// This does not fail the dry run, which also serves as a rehearsal against a cluster without tierfs.
		proposal.Warnings = append(proposal.Warnings, "attach would fail now: "+err.Error())
	}
	for _, e := range resumed {
		acls, err := e.reviewACLs(ctx, proposal.state)
		if err != nil {
			return nil, err
		}
		proposal.Warnings = append(proposal.Warnings, acls...)
		proposal.LeftOut = append(proposal.LeftOut, e.report.Failed...)
		for _, t := range e.activeTopics() {
			proposal.Attached = append(proposal.Attached, t.Name)
		}
		if len(e.active) > 0 {
			proposal.Plan.Incomplete = distinct(append(proposal.Plan.Incomplete, e.report.Problems...))
		}
	}
	return proposal, nil
}

// decide makes all decisions of [Run], and changes nothing. It returns a plan for the topics that
// no earlier run has created, and the executions that finish the others.
func decide(ctx context.Context, target Target, mounts []Mount, o Options) (*Proposal, []*execution, error) {
	earlier, err := earlierPlans(ctx, target.Stores, mounts, func(p *attachplan.Plan) bool {
		return p.Source.Store == o.Source.URL && p.Selection == o.Selection.String() &&
			(o.Cluster == "" || o.Cluster == p.Source.Cluster)
	})
	if err != nil {
		return nil, nil, err
	}
	var resumed []*execution
	done := map[string]string{}
	for _, plan := range earlier {
		o.applyTo(plan)
		e := newExecution(target, plan)
		e.flags = o
		if _, err := e.survey(ctx, true); err != nil {
			return nil, nil, err
		}
		for name := range e.unsettled {
			done[name] = plan.Source.Cluster
		}
		if len(e.unsettled) > 0 { // a relative --at means another point by now
			o.At = plan.At
			o.cut = cmp.Or(plan.Cut, o.cut)
		}
		o.attached = append(o.attached, e.activeTopics()...)
		resumed = append(resumed, e)
	}
	proposal, err := generate(ctx, target, o, done)
	if err != nil {
		return nil, nil, err
	}
	return proposal, resumed, nil
}

// applyTo changes the plan of an earlier run according to the flags of this one. The plan's digest
// stays the same.
func (o Options) applyTo(plan *attachplan.Plan) {
	if o.SkipGroups {
		plan.Groups = nil
	}
	plan.Incomplete = slices.DeleteFunc(plan.Incomplete, func(line string) bool {
		return o.acceptsShortfall(plan, line)
	})
	if o.SkipACLs {
		plan.ACLs = nil
	}
}

// checkMounts fails unless the mounts belong to the cluster, and each of its brokers has one.
func checkMounts(mounts []Mount, cluster *Cluster) error {
	if err := checkCluster(mounts, cluster.ID); err != nil {
		return err
	}
	for _, b := range cluster.Brokers {
		if !slices.ContainsFunc(mounts, func(m Mount) bool { return m.Node == b.Node }) {
			return human.Usage(fmt.Errorf("no MOUNTPOINT belongs to broker %d; name the mounts of all brokers, or none", b.Node))
		}
	}
	return nil
}

// discardUnused removes the directories of the topics that were not created. It removes nothing
// while a broker may be about to open a directory; a later run then does.
func (e *execution) discardUnused(ctx context.Context, set mountSet) error {
	allUsed := len(e.active) == len(e.plan.Topics) && len(e.report.Topics) > 0
	if len(e.unsettled) > 0 || allUsed {
		return nil
	}
	return set.discard(ctx, e.plan)
}

// PrepareOrDiscard is [Prepare] as a step of its own. It removes the directories after a failure,
// but not after an interruption, because a repeat reuses them.
func PrepareOrDiscard(ctx context.Context, plan *attachplan.Plan, mounts []Mount, progress func(done, total int64)) ([]MountResult, error) {
	results, err := Prepare(ctx, plan, mounts, progress)
	if err != nil && results != nil && ctx.Err() == nil {
		err = errors.Join(err, Abandon(ctx, plan, mounts))
	}
	return results, err
}

// Abandon calls [Discard] after a failure, even if the failure is that ctx has ended.
func Abandon(ctx context.Context, plan *attachplan.Plan, mounts []Mount) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stallTimeout)
	defer cancel()
	_, err := Discard(ctx, plan, mounts)
	return err
}
