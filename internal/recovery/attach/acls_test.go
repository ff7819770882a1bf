package attach

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func deny(resourceType, pattern, name string) clusterstate.ACL {
	acl := allow(resourceType, pattern, name)
	acl.Permission = "DENY"
	return acl
}

// permits decides as Kafka's authorizer does, for ACLs that all have the same operation and host.
func permits[T clusterstate.ACL | attachplan.ACL](acls []T, principal, resourceType, name string) bool {
	found := map[string]bool{}
	for _, one := range acls {
		acl := attachplan.ACL(one)
		named := acl.ResourceName == name || acl.ResourceName == "*" || (acl.PatternType == "PREFIXED" && strings.HasPrefix(name, acl.ResourceName))
		if named && acl.ResourceType == resourceType && (acl.Principal == principal || acl.Principal == "User:*") {
			found[acl.Permission] = true
		}
	}
	return found["ALLOW"] && !found["DENY"]
}

// With any ACLs, selection and target, the attached topics and their groups have the source's
// permissions, no other name gains one, and each saved ACL is either restored or printed.
func TestACLsGrantWhatTheSourceGranted(t *testing.T) {
	s := newLostCluster(t)
	types := []string{"TOPIC", "TOPIC", "GROUP", "TRANSACTIONAL_ID"}
	names := []string{"o", "ord", "orders", "orders2", "ordinary", "u", "users", "copy", "billing", "b", "connect"}
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[random.IntN(len(from))] }
		s.state.ACLs = nil
		for range 12 {
			acl := allow(pick(types...), pick("LITERAL", "PREFIXED"), pick(names...))
			if random.IntN(6) == 0 {
				acl.PatternType, acl.ResourceName = "LITERAL", "*"
			}
			acl.Principal = pick("User:a", "User:b", "User:*")
			acl.Permission = pick("ALLOW", "ALLOW", "DENY")
			s.state.ACLs = append(s.state.ACLs, acl)
		}
		newName, own := pick("orders", "orders", "orders2", "copy"), pick("", "_schemas", "ordinary", "users")
		o := Options{Selection: Selection{Topics: strings.Fields(pick("", "", "orders")), Rename: map[string]string{"orders": newName}}}
		plan := &attachplan.Plan{}
		g := &generator{Options: o, target: Target{Kafka: &fakeCluster{}}, cluster: &Cluster{}, state: s.state, plan: plan}
		if own != "" {
			g.cluster.Topics = map[string][]Replicas{own: {{}}}
		}
		for _, saved := range s.state.Topics {
			if o.matches(saved.Name) && saved.Name != own {
				topic := attachplan.Topic{Name: o.targetName(saved.Name), SourceName: saved.Name, SourceID: saved.ID}
				g.drafts = append(g.drafts, &draft{Topic: topic, source: &candidate{saved: &saved}})
			}
		}
		must(0, g.planACLs(t.Context()))
		fail := func(format string, args ...any) {
			t.Fatalf("seed %d, %s, the target has %q: %s\nsaved %v\nplanned %v", seed, o.Selection, own, fmt.Sprintf(format, args...), s.state.ACLs, plan.ACLs)
		}
		attached := map[string]string{"GROUP billing": "billing"} // the name in the source
		for _, topic := range g.drafts {
			attached["TOPIC "+topic.Name] = topic.SourceName
		}
		for _, principal := range []string{"User:a", "User:b"} {
			for _, kind := range types {
				for _, name := range append(names, "_schemas", "ordeal") {
					source := attached[kind+" "+name]
					before, after := permits(s.state.ACLs, principal, kind, cmp.Or(source, name)), permits(plan.ACLs, principal, kind, name)
					if (after && (!before || (kind == "TOPIC" && name == own))) || (before && !after && source != "") {
						fail("%s on %s %s: %t in the source, %t in the target", principal, kind, name, before, after)
					}
				}
			}
		}
		for _, saved := range s.state.ACLs {
			acl := attachplan.ACL(saved)
			printed := slices.Contains(plan.NotApplied, aclCommand(plan.Target, acl))
			if acl.ResourceType == "TOPIC" && acl.PatternType == "LITERAL" && acl.ResourceName == "orders" {
				acl.ResourceName = newName
			}
			if !printed && !slices.Contains(plan.ACLs, acl) {
				fail("%v is neither restored nor printed", saved)
			}
		}
	}
}

// A topic that the new cluster has made for itself changes only the ACLs that would apply to it.
func TestRecoveryWithATopicOfTheTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		restored := []clusterstate.ACL{
			allow("GROUP", "LITERAL", "schema-registry"), allow("GROUP", "PREFIXED", "connect-"), allow("TOPIC", "LITERAL", "future"),
			allow("TOPIC", "PREFIXED", "ord"), allow("TRANSACTIONAL_ID", "PREFIXED", "tx"),
		}
		unsupported := allow("TRANSACTIONAL_ID", "LITERAL", "tx")
		unsupported.Operation = clusterstate.TwoPhaseCommit
		s.state.ACLs = append(restored, allow("TOPIC", "LITERAL", "_schemas"), unsupported)
		c.addTopic("_schemas", nil, []int32{11})
		o := s.options(t)
		for range 2 {
			report := must(c.run(t.Context(), o))
			if fmt.Sprint(c.acls) != fmt.Sprint(restored) || len(report.NotApplied) != 3 || !strings.HasSuffix(report.NotApplied[0], "--topic _schemas") {
				t.Errorf("ACLs %v, not applied %q", c.acls, report.NotApplied)
			}
		}
	})
}

// No saved ACL reaches the clients that the target already has, and a DENY entry that cannot be sent
// holds back only the entries that it limits.
func TestACLsThatArePrinted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		c.addTopic("own", nil, []int32{11})
		c.groups["app-1"] = nil
		c.producers = []string{"app-2"}
		unsendable := deny("TRANSACTIONAL_ID", "LITERAL", "tx-1")
		unsendable.Operation = clusterstate.TwoPhaseCommit
		limited := allow("TRANSACTIONAL_ID", "PREFIXED", "tx-")
		limited.Operation = allOperations
		restored := allow("TRANSACTIONAL_ID", "PREFIXED", "tx")
		s.state.ACLs = []clusterstate.ACL{restored, unsendable, limited, deny("GROUP", "PREFIXED", "app"), allow("TRANSACTIONAL_ID", "PREFIXED", "app")}
		s.state.Quotas = nil
		report := must(c.run(t.Context(), s.options(t)))
		if !slices.Equal(c.acls, []attachplan.ACL{attachplan.ACL(restored)}) || len(report.NotApplied) != 4 {
			t.Errorf("ACLs %v, not applied %q", c.acls, report.NotApplied)
		}
	})
}

func TestDenialsSurviveFailures(t *testing.T) {
	for name, test := range map[string]struct {
		change           func(*fakeCluster)
		created, printed int
	}{
		"a client has created the topic": {func(c *fakeCluster) { c.addTopic("users", nil, []int32{11}) }, 2, 1},
		"the target refuses the first request": {func(c *fakeCluster) {
			c.fault = func(call string, _ bool) error {
				if call != "CreateACLs" {
					return nil
				}
				c.fault = nil
				return errors.New("refused")
			}
		}, 0, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, c := newLostCluster(t), newCluster(t, 1, 1)
			s.state.ACLs = []clusterstate.ACL{allow("TOPIC", "PREFIXED", "u"), allow("TOPIC", "LITERAL", "users"), deny("TOPIC", "LITERAL", "users")}
			s.state.Quotas = nil
			plan := must(Generate(t.Context(), c.target(), s.options(t))).Plan
			must(Prepare(t.Context(), plan, c.allMounts(), nil))
			test.change(c)
			report := must(Execute(t.Context(), c.target(), plan))
			if report.Complete || permits(c.acls, "User:a", "TOPIC", "users") || len(c.acls) != test.created || len(report.NotApplied) != test.printed {
				t.Errorf("%s: ACLs %v, report %+v", name, c.acls, report)
			}
		})
	}
}

// No saved ACL reaches a topic that the target hides from attach.
func TestACLsSpareHiddenTopics(t *testing.T) {
	hiding := deny("TOPIC", "LITERAL", "payroll")
	hiding.Principal, hiding.Operation = "User:attach", "DESCRIBE"
	for name, hide := range map[string]func(*fakeCluster){
		"without a grant for all topics": func(c *fakeCluster) {
			c.describes = func(topic string) bool { return topic == "orders" || topic == "users" }
		},
		"with a denial": func(c *fakeCluster) {
			c.describes = func(topic string) bool { return topic != "payroll" }
			c.acls = []attachplan.ACL{attachplan.ACL(hiding)}
		},
	} {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		c.addTopic("payroll", nil, []int32{11})
		hide(c)
		s.state.ACLs = []clusterstate.ACL{allow("TOPIC", "LITERAL", "*"), allow("TOPIC", "PREFIXED", "pay"), allow("TOPIC", "LITERAL", "payroll")}
		plan := must(Generate(t.Context(), c.target(), s.options(t))).Plan
		if permits(plan.ACLs, "User:a", "TOPIC", "payroll") || !permits(plan.ACLs, "User:a", "TOPIC", "orders") {
			t.Errorf("%s: the plan has %v", name, plan.ACLs)
		}
	}
}

func TestAtRestoresNoRevokedGrant(t *testing.T) {
	grant := allow("TOPIC", "LITERAL", "*")
	withoutUsers := func(s *clusterstate.State, last ...clusterstate.ACL) {
		s.ACLs, s.Topics[1].Deleted, s.Topics[1].ACLs = nil, time.Now(), last
	}
	for name, c := range map[string]struct {
		since         func(*clusterstate.State)
		orders, users bool
	}{
		"nothing has changed":          {func(*clusterstate.State) {}, true, true},
		"the grant was removed":        {func(s *clusterstate.State) { s.ACLs = nil }, false, false},
		"a denial was added":           {func(s *clusterstate.State) { s.ACLs = append(s.ACLs, deny("TOPIC", "PREFIXED", "u")) }, true, false},
		"it outlived a deleted topic":  {func(s *clusterstate.State) { withoutUsers(s, grant) }, false, false},
		"a deleted topic had a denial": {func(s *clusterstate.State) { withoutUsers(s, grant, deny("TOPIC", "LITERAL", "users")) }, false, false},
	} {
		s := newLostCluster(t)
		point := s.threePoints()[0]
		point.State.ACLs, s.state.ACLs = []clusterstate.ACL{grant}, []clusterstate.ACL{grant}
		s.putPoints(point)
		c.since(s.state)

		o := s.options(t)
		o.Selection = at(25).Selection
		plan := must(Generate(t.Context(), newCluster(t, 1, 1).target(), o)).Plan
		orders, users := permits(plan.ACLs, "User:a", "TOPIC", "orders"), permits(plan.ACLs, "User:a", "TOPIC", "users")
		printed := slices.Contains(plan.NotApplied, aclCommand(plan.Target, attachplan.ACL(grant)))
		if orders != c.orders || users != c.users || printed == c.orders {
			t.Errorf("%s: the plan has %v, and prints %q", name, plan.ACLs, plan.NotApplied)
		}
	}
}

func TestDeletedTopicGetsNoRevokedGrant(t *testing.T) {
	own, prefixed := allow("TOPIC", "LITERAL", "users"), allow("TOPIC", "PREFIXED", "us")
	for name, c := range map[string]struct {
		atDeletion         clusterstate.ACL
		now                []clusterstate.ACL
		permitted, printed bool
	}{
		"its own grant went with it": {own, nil, true, false},
		"a prefixed grant remains":   {prefixed, []clusterstate.ACL{prefixed}, true, false},
		"a prefixed grant is gone":   {prefixed, nil, false, true},
		"a denial was added":         {own, []clusterstate.ACL{deny("TOPIC", "PREFIXED", "u")}, false, false},
	} {
		s := newLostCluster(t)
		users := &s.state.Topics[1]
		users.Deleted, users.ACLs, s.state.ACLs = time.Now(), []clusterstate.ACL{c.atDeletion}, c.now

		o := s.options(t)
		o.Topics = []string{"users"}
		plan := must(Generate(t.Context(), newCluster(t, 1, 1).target(), o)).Plan

		isPrinted := slices.Contains(plan.NotApplied, aclCommand(plan.Target, attachplan.ACL(c.atDeletion)))
		if permits(plan.ACLs, "User:a", "TOPIC", "users") != c.permitted || isPrinted != c.printed {
			t.Errorf("%s: the plan has %v, and prints %q", name, plan.ACLs, plan.NotApplied)
		}
	}
}
