package attach

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// reviewACLs reduces the ACLs of an earlier run's plan to those that this run creates, and returns a
// line for each, which the caller must show. The plan comes from the store, so each ACL must follow from
// the source's saved state, which may be nil.
func (e *execution) reviewACLs(ctx context.Context, state *clusterstate.State) (lines []string, _ error) {
	wanted := e.wantedACLs()
	if len(wanted) == 0 {
		return nil, nil
	}
	existing, err := e.Kafka.ACLs(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the target's ACLs: %w; --skip-acls continues without those of the earlier run", err)
	}
	present := map[attachplan.ACL]bool{}
	for _, acl := range existing {
		present[acl] = true
	}
	batches := aclBatches(wanted)
	// An ACL that the earlier run has created, and that is missing now, was revoked.
	withholds := slices.ContainsFunc(batches[len(batches)-1], func(acl attachplan.ACL) bool { return present[acl] })
	if !withholds {
		withholds, err = e.mayHaveFinished(ctx)
		if err != nil {
			return nil, err
		}
	}
	saved := savedACLs(state)
	var restored []attachplan.ACL
	var withheld []attachplan.ACL
	e.plan.ACLs = nil
	for _, acl := range slices.Concat(batches...) {
		switch {
		case present[acl]:
			restored = append(restored, acl)
		case !e.flags.derivesACL(acl, saved):
			e.report.Problems = append(e.report.Problems, fmt.Sprintf("the earlier plan %s has an ACL that the source's saved state lacks, "+
				"and that is not created: %q; --skip-acls accepts that", e.plan.ID, acl))
			withholds = withholds || acl.Permission == denyPermission // it may have limited the others
		case withholds:
			withheld = append(withheld, acl)
			e.report.NotApplied = append(e.report.NotApplied, aclCommand(e.plan.Target, acl))
		default:
			e.plan.ACLs = append(e.plan.ACLs, acl)
			lines = append(lines, "to finish the earlier run, attach creates this "+aclCommand(e.plan.Target, acl))
		}
	}
	e.report.addACLs(restored)
	if len(withheld) > 0 {
		denials, _ := splitDenials(withheld)
		e.report.Problems = append(e.report.Problems, fmt.Sprintf("ACLs of the earlier run that the target lacks, "+
			"and that were never created or may have been revoked: %d, of which %d deny access; "+
			"the `not applied:` lines have their commands, and --skip-acls accepts that", len(withheld), len(denials)))
	}
	return lines, nil
}

// mayHaveFinished reports whether the earlier run may have created its ACLs. Attach commits the group
// offsets afterwards, so only planned offsets that are all missing show an earlier interruption.
func (e *execution) mayHaveFinished(ctx context.Context) (_ bool, err error) {
	var planned, committed bool
	isAttached := func(o attachplan.GroupOffset) bool { return e.attached(o.Topic) }
	for _, g := range e.plan.Groups {
		planned = planned || slices.ContainsFunc(g.Offsets, isAttached)
		err = retry(ctx, func() error {
			offsets, err := e.Kafka.GroupOffsets(ctx, g)
			for p := range offsets {
				committed = committed || e.attached(p.Topic)
			}
			return err
		})
		if err != nil {
			return false, fmt.Errorf("read the offsets of group %q: %w", g.Name, err)
		}
		if committed {
			return true, nil
		}
	}
	return !planned, nil
}

// savedACLs returns all ACLs of a state, with those of its deleted topics and earlier clusters.
func savedACLs(state *clusterstate.State) (all []clusterstate.ACL) {
	for _, one := range state.Incarnations() {
		all = append(all, one.ACLs...)
		for i, t := range one.Topics {
			if !t.Deleted.IsZero() {
				all = append(all, one.TopicACLs(&one.Topics[i])...)
			}
		}
	}
	return all
}

// derivesACL reports whether a planned ACL is a saved one, possibly narrowed or for a renamed topic.
func (s Selection) derivesACL(planned attachplan.ACL, saved []clusterstate.ACL) bool {
	acl := clusterstate.ACL(planned)
	inSource := acl
	if acl.ResourceType == topicResource && !isPattern(acl) {
		inSource.ResourceName = s.sourceName(acl.ResourceName)
	}
	return slices.ContainsFunc(saved, func(original clusterstate.ACL) bool {
		narrowed := original
		narrowed.PatternType, narrowed.ResourceName = acl.PatternType, acl.ResourceName
		return narrowed == acl && covers(original, inSource)
	})
}
