package attach

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// A plan leaves a topic out at its first problem. An operator who deletes a topic to free its name must
// know all of them beforehand, so a dry run takes such topics through the remaining steps.

// Existing says what the deletion of a topic would cost whose name an attached topic needs.
type Existing struct {
	Topic string `json:"topic"`
	// Stored is set if the attached topic would have its last record in every partition.
	Stored bool   `json:"stored"`
	Text   string `json:"text"`
}

// examine adds what only a dry run reports. It does not change which topics the plan has.
func (g *generator) examine(ctx context.Context, p *Proposal) error {
	trial := g.trial()
	if len(trial.drafts) > 0 {
		if err := trial.planRegardless(ctx); err != nil {
			return err
		}
	}
	for _, problem := range trial.leftOut {
		if !slices.Contains(p.LeftOut, problem) {
			p.LeftOut = append(p.LeftOut, problem)
		}
	}
	for _, line := range trial.plan.Incomplete {
		if !slices.Contains(p.Plan.Incomplete, line) {
			p.Plan.Incomplete = append(p.Plan.Incomplete, line)
		}
	}
	for _, d := range trial.drafts {
		if d.standIn != "" {
			p.Existing = append(p.Existing, trial.compareExisting(ctx, d))
		}
	}
	p.Warnings = g.checkActiveGroups(ctx, slices.Concat(g.plan.Groups, trial.plan.Groups))
	return ctx.Err()
}

// trial returns a generator for the topics that are left out, whose plan is discarded.
func (g *generator) trial() *generator {
	trial := *g
	trial.plan = &attachplan.Plan{
		Created: g.plan.Created, Source: g.plan.Source, Target: g.plan.Target, At: g.plan.At, IncludeRemoved: g.plan.IncludeRemoved,
	}
	trial.remarks = map[remark][]string{}
	trial.drafts, trial.leftOut, trial.brokerConfigs = nil, nil, nil
	for i, c := range g.rejected {
		d := &draft{Topic: attachplan.Topic{Name: g.targetName(c.Name), SourceName: c.Name, SourceID: c.ID}, source: c}
		if g.cluster.Topics[d.Name] != nil {
			// The prefix stays, because ACLs and policies often depend on it.
			d.standIn = fmt.Sprintf("%.200s-%s%d", d.Name, g.plan.ID, i)
		}
		trial.drafts = append(trial.drafts, d)
	}
	return &trial
}

// planRegardless takes all drafts through all steps, and then sets leftOut to their problems.
func (g *generator) planRegardless(ctx context.Context) error {
	var problems []Problem
	steps := []func(context.Context) error{g.readLogs, g.checkBrokers, g.configure, g.assignRefused, g.validate, g.planResumption}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
		for _, d := range g.drafts {
			for _, text := range d.problems {
				problems = append(problems, Problem{d.Name, text})
			}
			d.problems = nil
		}
	}
	if err := g.planACLs(ctx); err != nil {
		g.plan.Incomplete = append(g.plan.Incomplete, human.OneLine(err))
	}
	g.addRemarks()
	g.leftOut = problems
	return nil
}

// assignRefused gives replicas to the topics that configure has refused, so that Kafka can validate them.
func (g *generator) assignRefused(context.Context) error {
	spread := newAssigner(g.brokers)
	for _, d := range g.drafts {
		factor := g.replicationFactor(d)
		for i, p := range d.Partitions {
			if p.Replicas == nil {
				d.Partitions[i].Replicas = spread.next(factor)
			}
		}
	}
	return nil
}

// compareExisting compares a draft with the target's topic of the same name.
func (g *generator) compareExisting(ctx context.Context, d *draft) Existing {
	e := Existing{Topic: d.Name}
	if g.cluster.TopicIDs[d.Name] != d.SourceID {
		e.Text = "it is another topic than the one in the store, so the attached topic would not have the records that were written to it"
		return e
	}
	lacking, err := g.laterOffsets(ctx, d)
	lease, leaseErr := clusterstate.ReadLease(ctx, g.Source.Store, g.Source.Prefix, g.plan.Source.Cluster)
	switch {
	case err != nil:
		e.Text = "do not delete it yet, because its last records are unknown: " + human.OneLine(err)
	case leaseErr != nil:
		e.Text = "do not delete it, because the store does not show that the backup keeps deleted topics: " + human.OneLine(leaseErr)
	case lease.KeepDeleted <= 0:
		e.Text = "do not delete it, because backup.keep_deleted is 0, so the store would delete it too"
	case len(lacking) == 0:
		e.Stored = true
		e.Text = "the store has its last record in every partition"
	case g.AtText != "" || !g.Until.IsZero():
		e.Text = "the attached topic would lack its later records: " + listSome(lacking, ", ")
	default:
		e.Text = "do not delete it yet, because the store lacks its last records: " + listSome(lacking, ", ") +
			"; stop its producers, wait for backup.interval, and repeat the command"
	}
	return e
}

// laterOffsets describes the offsets that the target's topic has after the ends of a draft.
func (g *generator) laterOffsets(ctx context.Context, d *draft) (later []string, _ error) {
	byLeader := map[int32][]Partition{}
	for number, r := range g.cluster.Topics[d.Name] {
		byLeader[r.Leader] = append(byLeader[r.Leader], Partition{d.Name, int32(number)})
	}
	for leader, partitions := range byLeader {
		if leader < 0 {
			return nil, fmt.Errorf("%s has no leader", partitions[0])
		}
		offsets, err := g.target.Kafka.Offsets(ctx, leader, partitions)
		if err != nil {
			return nil, err
		}
		for _, p := range partitions {
			live, ok := offsets[p]
			if !ok {
				return nil, fmt.Errorf("broker %d does not report the offsets of %s", leader, p)
			}
			end := live.Start
			if int(p.Number) < len(d.Partitions) {
				end = d.Partitions[p.Number].End
			}
			if live.End > end {
				later = append(later, fmt.Sprintf("%s has offsets %d to %d", p, end, live.End-1))
			}
		}
	}
	return distinct(later), nil
}

// checkActiveGroups warns of the groups whose offsets Kafka would refuse now.
func (g *generator) checkActiveGroups(ctx context.Context, groups []attachplan.Group) []string {
	if len(groups) == 0 {
		return nil
	}
	active, err := g.target.Kafka.ActiveGroups(ctx)
	if err != nil {
		return []string{"the groups were not checked for active members: " + human.OneLine(err)}
	}
	var names []string
	for _, group := range groups {
		if active[group.Name] {
			names = append(names, strconv.Quote(group.Name))
		}
	}
	if names == nil {
		return nil
	}
	return []string{"Kafka refuses the offsets of groups with active members: " + listSome(distinct(names), ", ") + "; stop their consumers, or use --skip-groups"}
}
