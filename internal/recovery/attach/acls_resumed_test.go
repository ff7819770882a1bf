package attach

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func TestRepeatReviewsACLs(t *testing.T) {
	isOfUsers := func(acl attachplan.ACL) bool { return acl.ResourceName == "people" }
	interrupted := func(_ *lostCluster, c *fakeCluster) {
		c.acls = nil
		clear(c.groups)
	}
	for _, test := range []struct {
		name     string
		change   func(*lostCluster, *fakeCluster)
		restored bool
		noGroups bool
		want     []string
	}{
		{name: "revoked", change: func(_ *lostCluster, c *fakeCluster) { c.acls = slices.DeleteFunc(c.acls, isOfUsers) },
			want: []string{"!creates this ACL", "may have been revoked: 1", "--topic people", "Complete:false", "whatever manages"}},
		{name: "all revoked", change: func(_ *lostCluster, c *fakeCluster) { c.acls = nil }, want: []string{"may have been revoked: 4"}},
		{name: "all revoked, without groups", change: interrupted, noGroups: true, want: []string{"may have been revoked", "Complete:false"}},
		{name: "never created", change: interrupted, restored: true,
			want: []string{"creates this ACL", "--topic people", "!revoked", "Complete:true"}},
		{name: "not saved", change: func(s *lostCluster, c *fakeCluster) {
			interrupted(s, c)
			s.state.ACLs[1].Principal = "User:b"
		}, want: []string{"an ACL that the source's saved state lacks", "!--topic people", "Complete:false"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, c := newLostCluster(t), newCluster(t, 1, 1)
				o := s.options(t)
				o.Rename = map[string]string{"users": "people"}
				o.SkipGroups = test.noGroups
				must(c.run(t.Context(), o))
				test.change(s, c)
				o.Source = s.options(t).Source
				before := len(c.acls)
				previewed := fmt.Sprint(must(Preview(t.Context(), c.target(), c.allMounts(), o)).Warnings)
				var shown string
				report := must(Run(t.Context(), c.target(), c.allMounts(), o, func(p *Proposal) { shown += describe(p, nil) }))
				checkLines(t, fmt.Sprintf("%s\n%+v", shown, report), test.want)
				if slices.ContainsFunc(c.acls, isOfUsers) != test.restored {
					t.Errorf("the ACLs are %v", c.acls)
				}
				for _, output := range []string{previewed, shown} {
					if strings.Count(output, "creates this ACL") != len(c.acls)-before {
						t.Errorf("%d ACLs were created after this output: %s", len(c.acls)-before, output)
					}
				}
			})
		})
	}
}
