package attach

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// applyRevocations takes from the ACLs of --at what the source has revoked since, by removing an ALLOW
// entry or by adding a DENY entry. A return to an earlier time must not let a locked-out user back in.
func (g *generator) applyRevocations(ctx context.Context) error {
	if g.point == nil || g.SkipACLs {
		return nil
	}
	newest, _, err := g.catalog.ClusterState(ctx, g.plan.Source.Cluster)
	if err != nil {
		return err
	}
	states := newest.Incarnations()
	i := slices.IndexFunc(states, func(s *clusterstate.State) bool { return !s.Replaces(g.state) })
	if i < 0 || states[i].Captured.Before(g.state.Captured) {
		return nil
	}

	then := *g.state
	var revoked []clusterstate.ACL
	then.ACLs, revoked = survivingACLs(g.state, states[i])
	g.state = &then
	if len(g.drafts) > 0 {
		g.printRevoked(revoked)
	}
	return nil
}

// printRevoked adds the commands of grants that the plan leaves out because the source has removed them.
func (g *generator) printRevoked(revoked []clusterstate.ACL) {
	before := len(g.plan.NotApplied)
	for _, acl := range revoked {
		command := aclCommand(g.plan.Target, attachplan.ACL(acl))
		if !slices.Contains(g.plan.NotApplied, command) {
			g.plan.NotApplied = append(g.plan.NotApplied, command)
		}
	}

	if added := len(g.plan.NotApplied) - before; added > 0 {
		g.note("saved ACLs that are not created, because they were removed later: %d; the `not applied:` lines have their commands", added)
	}
}

// currentACLs returns the ACLs that apply to a topic, and the grants that a deleted one has lost
// since. Operators remove a topic's own ACLs together with it, which revokes nothing. A pattern is
// removed only to lock a user out, and a later DENY entry has the same purpose.
func currentACLs(state *clusterstate.State, t *clusterstate.Topic) (acls, revoked []clusterstate.ACL) {
	for _, acl := range state.TopicACLs(t) {
		isPatternGrant := isPattern(acl) && acl.Permission != denyPermission
		if isPatternGrant && !slices.Contains(state.ACLs, acl) {
			revoked = append(revoked, acl)
		} else {
			acls = append(acls, acl)
		}
	}

	denials, _ := splitDenials(state.ACLs)
	for _, acl := range denials {
		if acl.Matches(topicResource, t.Name) && !slices.Contains(acls, acl) {
			acls = append(acls, acl)
		}
	}
	return acls, revoked
}

// survivingACLs returns the DENY entries of both states with the ALLOW entries that both have, and
// separately the other ALLOW entries of then. A topic that was deleted keeps its own ACLs; see [currentACLs].
func survivingACLs(then, now *clusterstate.State) (kept, revoked []clusterstate.ACL) {
	current := map[clusterstate.ACL]bool{}
	for _, acl := range now.ACLs {
		current[acl] = true
	}

	earlier := map[clusterstate.ACL]bool{}
	for _, acl := range then.ACLs {
		earlier[acl] = true
		if current[acl] || acl.Permission == denyPermission {
			kept = append(kept, acl)
		} else {
			revoked = append(revoked, acl)
		}
	}
	denials, _ := splitDenials(now.ACLs)
	kept = append(kept, slices.DeleteFunc(denials, func(acl clusterstate.ACL) bool { return earlier[acl] })...)

	for _, t := range now.Topics {
		if t.Deleted.IsZero() || then.Topic(t.ID) == nil {
			continue
		}
		for _, acl := range t.ACLs {
			isOldGrant := earlier[acl] && acl.Permission != denyPermission && !isPattern(acl)
			isNewDenial := !earlier[acl] && acl.Permission == denyPermission
			if !current[acl] && (isOldGrant || isNewDenial) {
				acl.PatternType, acl.ResourceName = literalPattern, t.Name
				kept = append(kept, acl)
			}
		}
	}
	return kept, slices.DeleteFunc(revoked, func(acl clusterstate.ACL) bool { return slices.Contains(kept, acl) })
}
