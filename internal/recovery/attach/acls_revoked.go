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
	if len(g.drafts) == 0 || len(revoked) == 0 {
		return nil
	}

	g.note("ACLs of --at that are not created, because they were removed later: %d; the `not applied:` lines have their commands", len(revoked))
	for _, acl := range revoked {
		g.plan.NotApplied = append(g.plan.NotApplied, aclCommand(g.plan.Target, attachplan.ACL(acl)))
	}
	return nil
}

// survivingACLs returns the DENY entries of both states with the ALLOW entries that both have, and
// separately the other ALLOW entries of then. A topic that was deleted keeps the ACLs that it last had.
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
			isOldGrant := earlier[acl] && acl.Permission != denyPermission
			isNewDenial := !earlier[acl] && acl.Permission == denyPermission
			if !current[acl] && (isOldGrant || isNewDenial) {
				acl.PatternType, acl.ResourceName = literalPattern, t.Name
				kept = append(kept, acl)
			}
		}
	}
	return kept, slices.DeleteFunc(revoked, func(acl clusterstate.ACL) bool { return slices.Contains(kept, acl) })
}
