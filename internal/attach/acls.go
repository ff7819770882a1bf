package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/attachplan"
	"github.com/tierfs/tierfs/internal/clusterstate"
	"github.com/tierfs/tierfs/internal/health"
	"github.com/tierfs/tierfs/internal/human"
)

// These are resource types and a pattern type of ACLs.
const (
	topicResource       = "TOPIC"
	groupResource       = "GROUP"
	transactionResource = "TRANSACTIONAL_ID"
	literalPattern      = "LITERAL"
)

// aclSet collects the ACLs of a plan.
type aclSet struct {
	// keepPatterns is set if the target has no topics. In any other cluster, a prefix or a wildcard
	// could grant or deny access to resources that have nothing to do with the attach.
	keepPatterns bool
	existing     map[attachplan.ACL]bool // in the target
	planned      map[attachplan.ACL]bool
	covered      map[clusterstate.ACL]bool // the saved ACLs that apply to an attached resource
	list         []attachplan.ACL
	narrowed     bool
}

// add makes a saved ACL apply to the resource with the given name in the target.
func (s *aclSet) add(saved clusterstate.ACL, name string) {
	s.covered[saved] = true
	acl := attachplan.ACL(saved)
	if matches := saved.Matches(saved.ResourceType, name); !matches || !s.keepPatterns && !s.existing[acl] {
		acl.PatternType, acl.ResourceName = literalPattern, name
		s.narrowed = s.narrowed || saved.PatternType != literalPattern || saved.ResourceName == "*"
	}
	s.plan(acl)
}

func (s *aclSet) plan(acl attachplan.ACL) {
	if !s.existing[acl] && !s.planned[acl] {
		s.planned[acl], s.list = true, append(s.list, acl)
	}
}

// collect adds the saved ACLs of the planned topics, and of the groups that have offsets in them.
func (s *aclSet) collect(state *clusterstate.State, drafts []*draft) {
	groups := map[string]bool{}
	for _, d := range drafts {
		saved := d.source.saved
		if saved == nil { // newer than the state, but a pattern may cover it
			saved = &clusterstate.Topic{Name: d.SourceName}
		}
		for _, acl := range state.TopicACLs(saved) {
			s.add(acl, d.Name)
		}
		for _, g := range state.TopicGroups(d.SourceID) {
			groups[g.Name] = true
		}
	}
	names := slices.Sorted(maps.Keys(groups))
	for _, acl := range state.ACLs {
		for _, name := range names {
			if acl.Matches(groupResource, name) {
				s.add(acl, name)
			}
		}
		if acl.ResourceType == transactionResource && s.keepPatterns {
			s.covered[acl] = true
			s.plan(attachplan.ACL(acl))
		}
	}
}

// planACLs adds the saved ACLs that the target lacks.
func (g *generator) planACLs(ctx context.Context) error {
	if g.state == nil || g.SkipACLs || len(g.drafts) == 0 {
		return nil
	}
	set := aclSet{keepPatterns: len(g.cluster.Topics) == 0, existing: map[attachplan.ACL]bool{}, planned: map[attachplan.ACL]bool{}, covered: map[clusterstate.ACL]bool{}}
	existing, err := g.target.Kafka.ACLs(ctx)
	for _, acl := range existing {
		set.existing[acl] = true
	}
	set.collect(g.state, g.drafts)
	switch n := human.Quantity(int64(len(set.list)), "saved ACL"); {
	case len(set.list) == 0:
	case errors.Is(err, ErrNoAuthorizer):
		return fmt.Errorf("the target cluster has no authorizer, so it cannot have the topics' %s; --skip-acls attaches the topics without access control", n)
	case err != nil:
		return fmt.Errorf("read the target's ACLs: %w; --skip-acls attaches the topics without their %s", err, n)
	case set.narrowed:
		g.note("prefixed and wildcard ACLs become literal ones for the attached topics and their groups, so that they do not affect other resources")
	}
	g.plan.ACLs = set.list
	omitted := 0
	for _, acl := range g.state.ACLs {
		if !set.covered[acl] && !set.existing[attachplan.ACL(acl)] {
			omitted++
			g.plan.NotApplied = append(g.plan.NotApplied, fmt.Sprintf("ACL: %s %s from host %s: %s on %s %s %s",
				acl.Permission, acl.Principal, acl.Host, acl.Operation, acl.PatternType, acl.ResourceType, acl.ResourceName))
		}
	}
	if omitted > 0 {
		g.note("saved ACLs that are not created, because they concern other resources or the cluster: %d; the plan lists them in not_applied", omitted)
	}
	return nil
}

// planQuotas lists the saved quotas. They are not applied: they belong to clients rather than to
// topics, and were chosen for the capacity of another cluster.
func (g *generator) planQuotas() {
	if g.state == nil || len(g.state.Quotas) == 0 || len(g.drafts) == 0 || g.state.Cluster == g.cluster.ID && !g.earlier {
		return
	}
	for _, q := range g.state.Quotas {
		var values []string
		for _, key := range slices.Sorted(maps.Keys(q.Values)) {
			values = append(values, key+"="+strconv.FormatFloat(q.Values[key], 'f', -1, 64))
		}
		line := "quota: kafka-configs.sh --alter --add-config " + health.Quoted(strings.Join(values, ","))
		for _, e := range q.Entity {
			line += " --entity-type " + health.Quoted(strings.TrimSuffix(e.Type, "-id")+"s")
			if e.Name == nil {
				line += " --entity-default"
			} else {
				line += " --entity-name " + health.Quoted(*e.Name)
			}
		}
		g.plan.NotApplied = append(g.plan.NotApplied, line)
	}
	g.note("saved quotas that are not applied, because they belong to clients and not to topics: %d; the plan lists them in not_applied", len(g.state.Quotas))
}

// createACLs creates the plan's ACLs. It omits those of a topic that is not attached, because the
// name may belong to a topic that another client has created.
func (e *execution) createACLs(ctx context.Context) error {
	anyAttached := slices.ContainsFunc(e.plan.Topics, func(t attachplan.Topic) bool { return e.attached(t.Name) })
	acls := slices.DeleteFunc(slices.Clone(e.plan.ACLs), func(acl attachplan.ACL) bool {
		if acl.ResourceType == topicResource && acl.PatternType == literalPattern && acl.ResourceName != "*" {
			return !e.attached(acl.ResourceName)
		}
		return !anyAttached
	})
	for batch := range slices.Chunk(acls, maxRecords) {
		if err := retry(ctx, func() error { return e.Kafka.CreateACLs(ctx, batch) }); err != nil {
			e.report.Problems = append(e.report.Problems, "not all ACLs were created: "+human.OneLine(err))
			break
		}
		e.report.addACLs(batch)
	}
	return ctx.Err()
}
