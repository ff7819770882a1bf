package attach

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const (
	offsetReset  = "share.auto.offset.reset"
	lockDuration = "share.record.lock.duration.ms"
)

// shareTarget is a [fakeCluster] whose groups are in an in-process Kafka, behind the real client.
type shareTarget struct {
	*fakeCluster
	server *kfake.Cluster
	client *Client
}

func newShareTarget(t *testing.T, options ...kfake.Opt) shareTarget {
	server := must(kfake.NewCluster(append(options, kfake.NumBrokers(1), kfake.SeedTopics(3, "orders", "users"))...))
	t.Cleanup(server.Close)
	client := must(Connect(strings.Join(server.ListenAddrs(), ","), ""))
	t.Cleanup(client.Close)
	return shareTarget{newCluster(t, 1, 1), server, client}
}

func (c shareTarget) GroupOffsets(ctx context.Context, g attachplan.Group) (map[Partition]int64, error) {
	return c.client.GroupOffsets(ctx, g)
}

func (c shareTarget) CommitOffsets(ctx context.Context, g attachplan.Group, offsets []attachplan.GroupOffset) error {
	return c.client.CommitOffsets(ctx, g, offsets)
}

func (c shareTarget) AddGroupConfigs(ctx context.Context, g attachplan.Group) error {
	return c.client.AddGroupConfigs(ctx, g)
}

func (c shareTarget) run(ctx context.Context, o Options) *Report {
	target := c.target()
	target.Kafka = c
	return must(Run(ctx, target, c.allMounts(), o, func(*Proposal) {}))
}

// describe returns the offsets and the settings of a share group.
func (c shareTarget) describe(ctx context.Context, group string) string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	configs := map[string]string{}
	for _, config := range must(req.RequestWith(ctx, c.client.raw)).Resources[0].Configs {
		if config.Source == kmsg.ConfigSourceGroupConfig {
			configs[config.Name] = *config.Value
		}
	}
	return fmt.Sprint(must(c.client.shareGroupOffsets(ctx, group)), configs)
}

// newShareSource returns a cluster with only share groups. The group workers is at offset 18 of orders-1,
// and was at 12 at the last complete point. It had no offset in orders-0 then. The group idle has none yet.
func newShareSource(t *testing.T) *lostCluster {
	s := newLostCluster(t)
	workers := func(first, second int64) clusterstate.Group {
		return clusterstate.Group{
			Name: "workers", Configs: map[string]string{offsetReset: "latest", lockDuration: "20000"},
			Offsets: []clusterstate.Offset{{TopicID: ordersID, Offset: first}, {TopicID: ordersID, Partition: 1, Offset: second}},
		}
	}
	idle := clusterstate.Group{
		Name: "idle", Configs: map[string]string{offsetReset: "earliest"}, Offsets: []clusterstate.Offset{{TopicID: usersID, Offset: -1}},
	}
	s.state.Groups = nil
	s.state.ShareGroups = []clusterstate.Group{idle, workers(9, 18)}
	s.state.ShareGroupsRead = true
	s.state.ACLs = append(s.state.ACLs, allow("GROUP", "LITERAL", "workers"))

	complete, incomplete := s.point(2, 12, 10), s.point(1, 18, 11)
	complete.State.Groups, incomplete.State.Groups = nil, nil
	complete.State.ShareGroups = []clusterstate.Group{idle, workers(-1, 12)}
	incomplete.State.ShareGroups = s.state.ShareGroups
	s.putPoints(complete, incomplete)
	return s
}

const restoredWorkers = "map[orders-0:5 orders-1:12] map[share.auto.offset.reset:latest share.record.lock.duration.ms:20000]"

func TestShareGroupsAreRestored(t *testing.T) {
	ctx := t.Context()
	c := newShareTarget(t)
	report := c.run(ctx, newShareSource(t).options(t))
	if !report.Complete || report.RecoveryPoint.Captured.IsZero() || len(report.Skipped) > 0 {
		t.Errorf("report: %+v", report)
	}
	for group, want := range map[string]string{"workers": restoredWorkers, "idle": "map[] map[share.auto.offset.reset:earliest]"} {
		if got := c.describe(ctx, group); got != want {
			t.Errorf("%s: got %s, want %s", group, got, want)
		}
	}
}

func TestShareGroupKeepsWhatTheTargetHas(t *testing.T) {
	ctx := t.Context()
	c := newShareTarget(t)
	g := attachplan.Group{Name: "workers", Share: true, Configs: map[string]string{lockDuration: "40000"}}
	must(0, c.CommitOffsets(ctx, g, []attachplan.GroupOffset{{Topic: "orders", Partition: 1, Offset: 20}}))
	must(0, c.AddGroupConfigs(ctx, g))

	report := c.run(ctx, newShareSource(t).options(t))
	if report.Complete || !strings.Contains(fmt.Sprint(report.Groups), "kafka-share-groups.sh") {
		t.Errorf("report: %+v", report)
	}
	if got := c.describe(ctx, "workers"); !strings.Contains(got, "orders-1:20") || !strings.Contains(got, "40000") {
		t.Error(got)
	}
}

// A repeated command gets the group from the plan in the mounts' confirmations.
func TestRefusedShareGroup(t *testing.T) {
	for _, test := range []struct {
		key  kmsg.Key
		err  *kerr.Error
		want string
	}{
		{kmsg.DescribeShareGroupOffsets, kerr.UnsupportedVersion, "share.version"},
		{kmsg.AlterShareGroupOffsets, kerr.NonEmptyGroup, "active members"},
		{kmsg.AlterShareGroupOffsets, kerr.GroupIDNotFound, "another type of group"},
	} {
		t.Run(test.key.Name()+"/"+test.err.Message, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			c, o := newShareTarget(t), newShareSource(t).options(t)
			fault := c.server.Fault(kfake.Fault{Keys: []kmsg.Key{test.key}, Err: test.err, Count: -1})
			if report := c.run(ctx, o); report.Complete || !strings.Contains(fmt.Sprint(report.Groups), test.want) {
				t.Errorf("report: %+v", report.Groups)
			}

			fault.Remove()
			if report, got := c.run(ctx, o), c.describe(ctx, "workers"); !report.Complete || got != restoredWorkers {
				t.Errorf("after a repeat: %s, %+v", got, report)
			}
		})
	}
}

func TestRefusedShareGroupSetting(t *testing.T) {
	s := newShareSource(t)
	s.state.ShareGroups[1].Configs["of.a.later.kafka"] = "1"
	c := newShareTarget(t)
	report := c.run(t.Context(), s.options(t))
	if report.Complete || !strings.Contains(fmt.Sprint(report.Groups), "of.a.later.kafka=1") {
		t.Errorf("report: %+v", report.Groups)
	}
	if got := c.describe(t.Context(), "workers"); got != restoredWorkers {
		t.Error(got)
	}
}

func TestTargetWithoutShareGroups(t *testing.T) {
	c := newShareTarget(t, kfake.MaxVersions(kversion.V3_9_0()))
	o := newShareSource(t).options(t)
	if report := c.run(t.Context(), o); report.Complete || !strings.Contains(fmt.Sprint(report.Groups), "too old") {
		t.Errorf("report: %+v", report.Groups)
	}

	o.SkipGroups = true
	if report := c.run(t.Context(), o); !report.Complete {
		t.Errorf("with --skip-groups: %+v", report)
	}
}

func TestPlanWithShareGroups(t *testing.T) {
	s := newShareSource(t)
	s.state.Failures = []clusterstate.Failure{{Part: clusterstate.PartShareGroups, Complete: time.Now().Add(-time.Hour)}}
	o := s.options(t)
	o.Topics = []string{"orders"}
	plan := must(Generate(t.Context(), newCluster(t, 1, 1).target(), o)).Plan
	if len(plan.Groups) != 1 || !slices.Contains(plan.ACLs, attachplan.ACL(allow("GROUP", "LITERAL", "workers"))) {
		t.Errorf("groups %+v, ACLs %+v", plan.Groups, plan.ACLs)
	}
	if !strings.Contains(fmt.Sprint(plan.Incomplete), "share groups could not be read") {
		t.Errorf("incomplete: %q", plan.Incomplete)
	}

	// Version 0.9.0 accepts only version 1.
	plan.Version = attachplan.Version
	if plan.Validate() == nil {
		t.Error("a plan of version 1 can have a share group")
	}
	o.SkipGroups = true
	plan = must(Generate(t.Context(), newCluster(t, 1, 1).target(), o)).Plan
	if plan.Version != attachplan.Version || len(plan.Incomplete) > 0 {
		t.Errorf("with --skip-groups: version %d, incomplete %q", plan.Version, plan.Incomplete)
	}
}
