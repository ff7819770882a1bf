package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/attachplan"
	"github.com/tierfs/tierfs/internal/exitcode"
)

// Run attaches topics in one step. mounts are those of all brokers. Run calls announce with the plan
// before it builds a directory.
//
// If an earlier Run with the same selection was interrupted, Run first finishes the topics that it
// created. All other topics get a new plan, because the store may have more records by now.
func Run(ctx context.Context, target Target, mounts []Mount, o Options, announce func(*Proposal)) (*Report, error) {
	cluster, err := target.Kafka.Describe(ctx, []string{})
	if err != nil {
		return nil, err
	}
	if err := checkMounts(mounts, cluster); err != nil {
		return nil, err
	}
	report := &Report{}
	earlier, err := earlierPlans(ctx, target.Stores, mounts, o)
	if err != nil {
		return nil, err
	}
	var finished []*attachplan.Plan // with only the topics that they created
	for _, plan := range earlier {
		o.applyTo(plan)
		e := newExecution(target, plan)
		if err := e.run(ctx, true); err != nil {
			return nil, err
		}
		if err := e.discardUnused(ctx, mounts); err != nil {
			return nil, err
		}
		if own := e.ownTopics(); len(own.Topics) > 0 {
			report.add(e.report)
			finished = append(finished, own)
		}
	}
	proposal, err := generate(ctx, target, o, finished)
	if err != nil {
		return nil, err
	}
	report.add(&Report{Failed: proposal.LeftOut})
	if len(proposal.Plan.Topics) == 0 {
		return report, nil
	}
	announce(proposal)
	e := newExecution(target, proposal.Plan)
	_, err = Prepare(ctx, e.plan, mounts, func(done, total int64) { target.progress("preparing the directories", done, total) })
	if err == nil {
		err = e.run(ctx, false)
	}
	if err = errors.Join(err, e.discardUnused(ctx, mounts)); err != nil {
		return nil, err
	}
	report.add(e.report)
	return report, nil
}

// applyTo changes the plan of an earlier run according to the flags of this one. The plan's digest
// stays the same.
func (o Options) applyTo(plan *attachplan.Plan) {
	if o.SkipGroups {
		plan.Groups = nil
	}
	if o.AcceptLoss {
		plan.Incomplete = nil
	}
	if o.SkipACLs {
		plan.ACLs = nil
	}
	for i := range plan.Topics {
		configs := map[string]string{}
		maps.Copy(configs, plan.Topics[i].Configs)
		maps.Copy(configs, o.TopicConfigs)
		plan.Topics[i].Configs = configs
	}
}

// checkMounts fails unless the mounts belong to the cluster, and each running broker has one.
func checkMounts(mounts []Mount, cluster *Cluster) error {
	if err := checkCluster(mounts, cluster.ID); err != nil {
		return err
	}
	for _, b := range cluster.Brokers {
		if !slices.ContainsFunc(mounts, func(m Mount) bool { return m.Node == b.Node }) {
			return exitcode.Usage(fmt.Errorf("no MOUNTPOINT belongs to broker %d; name the mounts of all brokers, "+
				"or attach in three steps, beginning with --generate", b.Node))
		}
	}
	return nil
}

// ownTopics returns the plan without the topics that a resumed execution has ignored.
func (e *execution) ownTopics() *attachplan.Plan {
	own := *e.plan
	own.Topics = slices.DeleteFunc(slices.Clone(own.Topics), func(t attachplan.Topic) bool {
		return !e.attached(t.Name) && !slices.ContainsFunc(e.report.Failed, func(p Problem) bool { return p.Topic == t.Name })
	})
	return &own
}

// discardUnused removes the directories of the topics that were not created. It removes nothing
// while a broker may be about to open a directory; a later run then does.
func (e *execution) discardUnused(ctx context.Context, mounts []Mount) error {
	if len(e.unsettled) > 0 || len(e.active) == len(e.plan.Topics) && len(e.report.Topics) > 0 {
		return nil
	}
	return Abandon(ctx, e.plan, mounts)
}

// Abandon calls [Discard] after a failure, even if the failure is that ctx has ended.
func Abandon(ctx context.Context, plan *attachplan.Plan, mounts []Mount) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stallTimeout)
	defer cancel()
	_, err := Discard(ctx, plan, mounts)
	return err
}
