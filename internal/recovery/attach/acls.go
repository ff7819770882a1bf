package attach

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// These are values in ACLs.
const (
	topicResource       = "TOPIC"
	groupResource       = "GROUP"
	transactionResource = "TRANSACTIONAL_ID"
	literalPattern      = "LITERAL"
	wildcard            = "*"
	allOperations       = "ALL"
	denyPermission      = "DENY"
)

// isPattern reports whether an ACL can apply to more than one resource.
func isPattern(acl clusterstate.ACL) bool {
	return acl.PatternType != literalPattern || acl.ResourceName == wildcard
}

// covers reports whether a applies to all resources to which b applies. If neither of two ACLs
// covers the other, they have no resource in common.
func covers(a, b clusterstate.ACL) bool {
	return a.Matches(b.ResourceType, b.ResourceName) && (isPattern(a) || b.PatternType == literalPattern)
}

// canSend reports whether the client knows an ACL's operation. Any other would fail the whole request.
func canSend(acl clusterstate.ACL) bool {
	return acl.Operation != clusterstate.TwoPhaseCommit && acl.Operation != "UNKNOWN"
}

// splitDenials separates the DENY entries from the ALLOW entries.
func splitDenials[T clusterstate.ACL | attachplan.ACL](acls []T) (denials, grants []T) {
	for _, acl := range acls {
		if attachplan.ACL(acl).Permission == denyPermission {
			denials = append(denials, acl)
		} else {
			grants = append(grants, acl)
		}
	}
	return denials, grants
}

// aclSet collects the ACLs of a plan.
type aclSet struct {
	*generator
	ofTopic  map[string][]clusterstate.ACL // the source's ACLs of each planned topic, by its new name
	present  map[clusterstate.ACL]bool     // in the target or in list
	renamed  map[clusterstate.ACL]bool     // the literal ACLs that have followed a renamed topic
	clients  map[string][]string           // the target's own groups and transactional ids, by resource type
	unseen   []clusterstate.ACL            // patterns of the topics that the target may hide from attach
	revoked  []clusterstate.ACL            // grants that a deleted topic has lost since
	list     []attachplan.ACL
	narrowed bool
}

func (s *aclSet) add(acl clusterstate.ACL) {
	if !s.present[acl] && canSend(acl) {
		s.present[acl] = true
		s.list = append(s.list, attachplan.ACL(acl))
	}
}

// addFor makes a saved ACL apply to the resource with the given name in the target.
func (s *aclSet) addFor(acl clusterstate.ACL, name string) {
	if s.present[acl] && acl.Matches(acl.ResourceType, name) {
		return
	}
	if isPattern(acl) {
		s.narrowed = true
	} else {
		s.renamed[acl] = true
	}
	acl.PatternType, acl.ResourceName = literalPattern, name
	s.add(acl)
}

// canKeep reports whether a saved ACL is created unchanged. It must belong to what is attached, and
// must not reach a topic to which it did not apply in the source.
func (s *aclSet) canKeep(acl clusterstate.ACL) bool {
	everything := len(s.Topics) == 0 || slices.Contains(s.Topics, wildcard)
	unused := len(s.cluster.Topics) == 0 && !slices.Contains(s.unseen, allTopics())
	overlaps := func(unseen clusterstate.ACL) bool { return covers(acl, unseen) || covers(unseen, acl) }
	switch {
	case !everything && !unused, !canSend(acl), slices.ContainsFunc(s.unseen, overlaps):
		return false
	case acl.ResourceType == groupResource, acl.ResourceType == transactionResource:
		matches := func(name string) bool { return acl.Matches(acl.ResourceType, name) }
		return unused || (acl.ResourceName != wildcard && !slices.ContainsFunc(s.clients[acl.ResourceType], matches))
	case acl.ResourceType != topicResource, !isPattern(acl) && s.targetName(acl.ResourceName) != acl.ResourceName:
		return false
	}
	return !matchesAny(acl, s.cluster.Topics) && !s.newlyApplies(acl) && (everything || matchesAny(acl, s.ofTopic))
}

func matchesAny[T any](acl clusterstate.ACL, topics map[string]T) bool {
	for name := range topics {
		if acl.Matches(topicResource, name) {
			return true
		}
	}
	return false
}

// newlyApplies reports whether an ACL matches a planned topic to which it did not apply in the
// source, where the topic had another name or was already deleted.
func (s *aclSet) newlyApplies(acl clusterstate.ACL) bool {
	for name, acls := range s.ofTopic {
		if acl.Matches(topicResource, name) && !slices.Contains(acls, acl) {
			return true
		}
	}
	return false
}

// addUnchanged adds the saved ACLs that can stay as they are. An ALLOW entry brings along every DENY
// entry that limited it, for the resources that the two have in common. It cannot stay if one of
// those would newly apply to a planned topic, or cannot be sent.
func (s *aclSet) addUnchanged() {
	denials, grants := splitDenials(s.state.ACLs)
	var misplaced []clusterstate.ACL
	for _, denial := range denials {
		if s.canKeep(denial) {
			s.add(denial)
		} else if s.newlyApplies(denial) {
			misplaced = append(misplaced, denial)
		}
	}
	for _, grant := range grants {
		includes := func(denial clusterstate.ACL) bool { return covers(grant, denial) }
		losesLimit := func(denial clusterstate.ACL) bool {
			return !canSend(denial) && grant.Operation == allOperations &&
				(covers(grant, denial) || covers(denial, grant))
		}
		if !s.canKeep(grant) || slices.ContainsFunc(misplaced, includes) || slices.ContainsFunc(denials, losesLimit) {
			continue
		}
		s.add(grant)
		for _, denial := range denials {
			if covers(grant, denial) {
				s.add(denial)
			} else if covers(denial, grant) && !s.present[denial] {
				denial.PatternType, denial.ResourceName = grant.PatternType, grant.ResourceName
				s.add(denial)
			}
		}
	}
}

// collect adds the saved ACLs that can stay as they are, and literal ones in place of the others for
// the planned topics and for the groups that have offsets in them.
func (s *aclSet) collect() {
	groups := map[string]bool{}
	for _, d := range s.drafts {
		saved := d.source.saved
		if saved == nil { // newer than the state, but a pattern may cover it
			saved = &clusterstate.Topic{Name: d.SourceName}
		}
		acls, revoked := currentACLs(s.state, saved)
		s.ofTopic[d.Name] = acls
		s.revoked = append(s.revoked, revoked...)
		for _, g := range s.state.TopicGroups(d.SourceID) {
			groups[g.Name] = true
		}
	}
	s.addUnchanged()
	for _, d := range s.drafts {
		for _, acl := range s.ofTopic[d.Name] {
			s.addFor(acl, d.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		for _, acl := range s.state.ACLs {
			if acl.Matches(groupResource, name) {
				s.addFor(acl, name)
			}
		}
	}
}

// readClients finds the target's own groups and transactional ids. A group with saved offsets is not
// among them, because an interrupted attach may have created it.
func (s *aclSet) readClients(ctx context.Context) error {
	clients, err := s.target.Kafka.ClientNames(ctx)
	if err != nil {
		return fmt.Errorf("list the groups and transactional ids: %w", err)
	}
	groups := s.state.AllGroups()
	clients[groupResource] = slices.DeleteFunc(clients[groupResource], func(name string) bool {
		return slices.ContainsFunc(groups, func(saved clusterstate.Group) bool { return saved.Name == name })
	})
	s.clients = clients
	return nil
}

func allTopics() clusterstate.ACL {
	return clusterstate.ACL{ResourceType: topicResource, PatternType: literalPattern, ResourceName: wildcard}
}

// findUnseen determines which topics the target may have without listing them. Kafka lists only those that
// the principal may describe, and refuses a request for any other name, whether or not it exists.
func (s *aclSet) findUnseen(ctx context.Context, existing []attachplan.ACL) error {
	_, err := s.target.Kafka.Describe(ctx, []string{rand.Text()})
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		s.unseen = append(s.unseen, allTopics())
		return nil
	}

	// A DENY entry hides a topic, and with allow.everyone.if.no.acl.found, so does an entry for another user.
	for _, one := range existing {
		acl := clusterstate.ACL(one)
		isTargets := acl.ResourceType == topicResource && acl.ResourceName != wildcard && !slices.Contains(s.state.ACLs, acl)
		if isTargets && !slices.ContainsFunc(s.drafts, func(d *draft) bool { return acl.Matches(topicResource, d.Name) }) {
			s.unseen = append(s.unseen, acl)
		}
	}
	return err
}

// planACLs adds the saved ACLs that the target lacks, or the commands that would create them.
func (g *generator) planACLs(ctx context.Context) error {
	if g.state == nil || g.SkipACLs || len(g.drafts) == 0 {
		return nil
	}
	set := aclSet{generator: g, ofTopic: map[string][]clusterstate.ACL{}, present: map[clusterstate.ACL]bool{}, renamed: map[clusterstate.ACL]bool{}}
	existing, err := g.target.Kafka.ACLs(ctx)
	for _, acl := range existing {
		set.present[clusterstate.ACL(acl)] = true
	}
	if err == nil && len(g.state.ACLs) > 0 {
		err = set.findUnseen(ctx, existing)
	}
	if err == nil && len(g.cluster.Topics)+len(set.unseen) > 0 {
		err = set.readClients(ctx)
	}
	set.collect()
	switch n := human.Quantity(int64(len(set.list)), "saved ACL"); {
	case len(set.list) == 0:
	case errors.Is(err, ErrNoAuthorizer):
		return fmt.Errorf("the target cluster has no authorizer, so it cannot have the topics' %s; --skip-acls attaches the topics without access control", n)
	case err != nil:
		return fmt.Errorf("read the target's ACLs: %w; --skip-acls attaches the topics without their %s", err, n)
	case set.narrowed:
		g.note("prefixed and wildcard ACLs become literal ones for the attached topics and their groups where they could affect other resources")
	}
	g.plan.ACLs = set.list
	g.printRevoked(set.revoked)

	omitted := slices.DeleteFunc(slices.Clone(g.state.ACLs), func(acl clusterstate.ACL) bool {
		return set.present[acl] || set.renamed[acl]
	})
	for _, acl := range slices.Concat(splitDenials(omitted)) {
		g.plan.NotApplied = append(g.plan.NotApplied, aclCommand(g.plan.Target, attachplan.ACL(acl)))
	}
	if len(omitted) > 0 {
		g.note("saved ACLs that are not created, because they concern other resources or the cluster: %d; the `not applied:` lines have their commands", len(omitted))
	}
	return nil
}

// createACLs creates the plan's ACLs, and reports the commands for those that it does not create. It
// creates no ALLOW entry until all DENY entries exist.
func (e *execution) createACLs(ctx context.Context) error {
	for _, batch := range aclBatches(e.wantedACLs()) {
		if err := retry(ctx, func() error { return e.Kafka.CreateACLs(ctx, batch) }); err != nil {
			e.report.Problems = append(e.report.Problems, "not all ACLs were created: "+human.OneLine(err))
			break
		}
		e.report.addACLs(batch)
	}
	for _, acl := range slices.Concat(splitDenials(e.plan.ACLs)) {
		e.report.NotApplied = append(e.report.NotApplied, aclCommand(e.plan.Target, acl))
	}
	e.report.pruneNotApplied(e.plan.Target)
	return ctx.Err()
}

// aclBatches divides ACLs into requests, with the DENY entries first.
func aclBatches(acls []attachplan.ACL) [][]attachplan.ACL {
	denials, grants := splitDenials(acls)
	return slices.AppendSeq(slices.Collect(slices.Chunk(denials, maxRecords)), slices.Chunk(grants, maxRecords))
}

// wantedACLs returns the plan's ACLs without those of a topic that has failed, because the name may
// belong to a topic that another client has created. A DENY entry stays if a pattern grants access.
func (e *execution) wantedACLs() []attachplan.ACL {
	if len(e.active) == 0 {
		return nil
	}
	failed := map[string]bool{}
	for _, t := range e.plan.Topics {
		failed[t.Name] = !e.attached(t.Name)
	}
	_, grants := splitDenials(e.plan.ACLs)
	return slices.DeleteFunc(slices.Clone(e.plan.ACLs), func(acl attachplan.ACL) bool {
		if acl.ResourceType != topicResource || acl.PatternType != literalPattern || !failed[acl.ResourceName] {
			return false
		}
		return acl.Permission != denyPermission || !slices.ContainsFunc(grants, func(grant attachplan.ACL) bool {
			return isPattern(clusterstate.ACL(grant)) && covers(clusterstate.ACL(grant), clusterstate.ACL(acl))
		})
	})
}
