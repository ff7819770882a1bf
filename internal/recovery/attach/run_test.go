package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func (c *fakeCluster) run(ctx context.Context, o Options) (*Report, error) {
	return Run(ctx, c.target(), c.allMounts(), o, func(*Proposal) {})
}

// checkAttached compares the cluster with what [lostCluster] had.
func (c *fakeCluster) checkAttached(t *testing.T) {
	t.Helper()
	for p, want := range map[Partition]Offsets{{"orders", 0}: {Start: 5, End: 30}, {"orders", 1}: {End: 21}, {"orders", 2}: {}, {"users", 0}: {End: 10}} {
		if c.topics[p.Topic] == nil {
			t.Fatalf("%s does not exist", p.Topic)
		}
		for _, node := range c.topics[p.Topic].replicas[p.Number] {
			if got := *c.load(p, node); got != want {
				t.Errorf("%s on broker %d: got %+v, want %+v", p, node, got, want)
			}
		}
	}
	if got, want := fmt.Sprint(c.groups), "map[billing:map[orders-0:5 orders-1:20] mail:map[users-0:4]]"; got != want {
		t.Errorf("groups: got %s, want %s", got, want)
	}
	if len(c.acls) != 4 || len(c.unused()) > 0 {
		t.Errorf("ACLs %v, unused directories %v", c.acls, c.unused())
	}
}

// The command is killed or interrupted before and after each of its requests, and then repeated.
func TestRunIsRepeatable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newLostCluster(t).options(t)
		for _, killed := range []bool{true, false} {
			for point := 0; stopAndRepeat(t, o, point, killed); point++ {
			}
		}
	})
}

// stopAndRepeat reports whether the first run got as far as the point at which it was to stop.
func stopAndRepeat(t *testing.T, o Options, point int, killed bool) (reached bool) {
	c := newCluster(t, 1, 2)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calls, where := 0, ""
	c.fault = func(call string, done bool) error {
		calls++
		if calls == point+1 {
			where = fmt.Sprintf("killed %t, %s, done %t", killed, call, done)
			cancel()
		}
		if killed && calls > point {
			return errors.New("killed")
		}
		return nil
	}
	report, err := c.run(ctx, o)
	if reached = calls > point; !reached && (err != nil || !report.Complete) {
		t.Fatalf("without a fault: %+v, %v", report, err)
	}
	c.fault = nil
	if !killed && len(c.topics) == 0 && len(c.unused()) > 0 && !strings.Contains(where, "CreateTopics") {
		t.Errorf("%s: the directories %v are left", where, c.unused())
	}
	if report, err = c.run(t.Context(), o); err != nil || !report.Complete || len(report.Topics) != 2 {
		t.Fatalf("%s: the repeat gave %+v, %v", where, report, err)
	}
	c.checkAttached(t)
	if t.Failed() {
		t.Fatal(where)
	}
	return reached
}

// Each wait for the quota is longer than stallTimeout. Validation also meets a temporary failure.
func TestRunWaitsForTheMutationQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		c.rate = 0.5 / stallTimeout.Seconds()
		elected := time.Now().Add(time.Second)
		c.policy = func(*attachplan.Topic) error {
			if time.Now().Before(elected) {
				return ErrTransient
			}
			return nil
		}
		if report := must(c.run(t.Context(), o)); !report.Complete {
			t.Fatalf("got %+v", report)
		}
		c.checkAttached(t)
	})
}

// preparedCluster returns a cluster in which a plan is prepared on all brokers.
func preparedCluster(t *testing.T) (*fakeCluster, *attachplan.Plan) {
	c := newCluster(t, 1, 1)
	plan := must(Generate(t.Context(), c.target(), newLostCluster(t).options(t))).Plan
	must(Prepare(t.Context(), plan, c.allMounts(), nil))
	return c, plan
}

func TestExecuteRefuses(t *testing.T) {
	mountOf := func(c *fakeCluster, p *attachplan.Plan, i int) *fakeMount {
		return c.mounts[p.Topics[1].Partitions[0].Replicas[i]-11]
	}
	for name, test := range map[string]struct {
		change func(*testing.T, *fakeCluster, *attachplan.Plan)
		want   string // why users is not attached
		exists bool
	}{
		"a withdrawn directory": {func(t *testing.T, c *fakeCluster, p *attachplan.Plan) {
			delete(c.mounts[1].dirs, "users-0")
			must(0, c.mounts[1].confirm(t.Context(), p))
		}, "on broker 12 are not confirmed", false},
		"a leader that lost its directory": {func(_ *testing.T, c *fakeCluster, p *attachplan.Plan) {
			delete(mountOf(c, p, 0).dirs, "users-0")
		}, "the leader has not loaded the prepared directory", true},
		"a follower that lost its directory": {func(_ *testing.T, c *fakeCluster, p *attachplan.Plan) {
			delete(mountOf(c, p, 1).dirs, "users-0")
		}, "has the offsets 0 to 0 instead of 0 to 10", true},
		"a broker that restarted, and whose empty log a producer has filled": {func(t *testing.T, c *fakeCluster, p *attachplan.Plan) {
			c.fault = func(call string, _ bool) error {
				if call != "Offsets" {
					return nil
				}
				m := mountOf(c, p, 0)
				delete(m.dirs, "users-0")
				c.load(Partition{"users", 0}, m.info.Node).End = 10
				return m.confirm(t.Context(), p)
			}
		}, "a broker has restarted", true},
		"a topic that a client created": {func(_ *testing.T, c *fakeCluster, p *attachplan.Plan) {
			c.addTopic("users", nil, p.Topics[1].Partitions[0].Replicas)
		}, "auto.create.topics.enable", true},
		"a topic that an operator created": {func(_ *testing.T, c *fakeCluster, p *attachplan.Plan) {
			c.addTopic("users", map[string]string{retentionMs: "3600000"}, p.Topics[1].Partitions[0].Replicas)
		}, "without the plan's cleanup.policy=compact", true},
		"a topic that differs in one value": {func(_ *testing.T, c *fakeCluster, p *attachplan.Plan) {
			c.addTopic("users", p.Topics[1].Configs, p.Topics[1].Partitions[0].Replicas)
			c.topics["users"].configs[retentionMs], c.topics["users"].configs[cleanupPolicy] = "3600000", " compact"
		}, "without the plan's retention.ms=9000000000000;", true},
		"a topic that a client created at the last moment": {func(_ *testing.T, c *fakeCluster, _ *attachplan.Plan) {
			c.beforeNew = func() { c.addTopic("users", nil, []int32{11}) }
		}, "auto.create.topics.enable", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, plan := preparedCluster(t)
				test.change(t, c, plan)
				report := must(Execute(t.Context(), c.target(), plan))
				if report.Complete || len(report.Topics) != 1 || len(report.Failed) != 1 || !strings.Contains(report.Failed[0].Text, test.want) {
					t.Errorf("got %+v, want a failure with %q", report, test.want)
				}
				if c.topics["users"] != nil != test.exists || c.groups["mail"] != nil || strings.Contains(fmt.Sprint(c.acls), "users") {
					t.Errorf("topics %v, groups %v, ACLs %v", c.topics, c.groups, c.acls)
				}
			})
		})
	}
}

func TestExecuteRefusesAnEditedPlan(t *testing.T) {
	c, plan := preparedCluster(t)
	plan.Shift = plan.Shift%attachplan.MaxShift + 1
	if report := must(Execute(t.Context(), c.target(), plan)); len(c.topics) > 0 || !strings.Contains(report.Failed[0].Text, "another version") {
		t.Errorf("got %+v", report)
	}
}

func TestGroupsAreNeverMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, plan := preparedCluster(t)
		c.members["mail"] = true
		report := must(Execute(t.Context(), c.target(), plan))
		if report.Complete || !strings.Contains(report.Groups[1].Problem, "active members") || c.groups["mail"] != nil {
			t.Errorf("with an active group: %+v", report)
		}
		if p := report.Topics[0].Partitions[1]; p.Missing != 6 || fmt.Sprint(p.Aborted) != "[17]" {
			t.Errorf("orders-1: %+v", p)
		}
		c.members["mail"], c.groups["billing"][Partition{"orders", 0}] = false, 12
		want := maps.Clone(c.groups["billing"])
		report = must(Execute(t.Context(), c.target(), plan))
		if !report.Complete || !maps.Equal(c.groups["billing"], want) || len(c.groups["mail"]) != 1 || report.Groups[0].Kept != 1 {
			t.Errorf("after the repeat: %+v, groups %v", report, c.groups)
		}
	})
}

// A plan is prepared and executed again after retention has deleted a segment of one replica.
func TestRepeatAfterRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, plan := preparedCluster(t)
		must(Execute(t.Context(), c.target(), plan))
		c.mounts[0].dirs["orders-0"].start, c.load(Partition{"orders", 0}, 11).Start = 10, 10
		must(Prepare(t.Context(), plan, c.allMounts(), nil))
		if report := must(Execute(t.Context(), c.target(), plan)); !report.Complete {
			t.Errorf("got %+v", report)
		}
	})
}

// A repeat with a flag that accepts a loss adds the topic that the first run left out.
func TestRunAddsWhatWasLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		loseSegment(s, c)
		o := s.options(t)
		if report := must(c.run(t.Context(), o)); report.Complete || len(c.topics) != 1 {
			t.Fatalf("got %+v", report)
		}
		o.AcceptLoss = true
		if report := must(c.run(t.Context(), o)); !report.Complete || len(report.Topics) != 2 || report.Topics[1].Partitions[0].Missing != 20 {
			t.Errorf("got %+v", report)
		}
		o.Topics = []string{"users"} // another selection is another attach
		if report := must(c.run(t.Context(), o)); report.Complete || !strings.Contains(report.Failed[0].Text, "has a topic of this name") {
			t.Errorf("got %+v", report)
		}
	})
}

// The topics are attached without a saved state, but the result is complete only with a flag.
func TestRunWithoutState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		s.state = nil
		o := s.options(t)
		for _, o.AcceptLoss = range []bool{false, false, true} {
			if report := must(c.run(t.Context(), o)); report.Complete != o.AcceptLoss || len(report.Topics) != 2 {
				t.Errorf("got %+v", report)
			}
		}
	})
}

func TestRunRemovesUnusedDirectories(t *testing.T) {
	o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
	c.mounts[1].dirs["users-0"] = &fakeDir{plan: &attachplan.Plan{}, opened: true}
	if _, err := c.run(t.Context(), o); err == nil || len(c.topics) > 0 || len(c.unused()) > 0 {
		t.Errorf("got %v, topics %v, unused directories %v", err, c.topics, c.unused())
	}
	if _, err := Run(t.Context(), c.target(), c.allMounts()[:1], o, nil); err == nil || !strings.Contains(err.Error(), "broker 12") {
		t.Errorf("without the mount of a broker: %v", err)
	}
}

// An interrupted run has created the topics, and the brokers do not know them yet at the repeat.
func TestRepeatWhileMetadataLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		plan := must(Generate(t.Context(), c.target(), o)).Plan
		must(Prepare(t.Context(), plan, c.allMounts(), nil))
		must(c.CreateTopics(t.Context(), []*attachplan.Topic{&plan.Topics[0], &plan.Topics[1]}, false))
		c.topics["users"].lag = 4
		if report := must(c.run(t.Context(), o)); !report.Complete {
			t.Errorf("got %+v", report)
		}
		c.checkAttached(t)
	})
}

func TestRepeatWithOtherFlags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		c.members["mail"] = true
		if report := must(c.run(t.Context(), o)); report.Complete {
			t.Fatalf("with an active group: %+v", report)
		}
		c.acls = nil
		o.SkipGroups, o.SkipACLs, o.TopicConfigs = true, true, map[string]string{retentionMs: "-1"}
		report := must(c.run(t.Context(), o))
		if report.Complete || report.Groups != nil || c.acls != nil || !strings.Contains(fmt.Sprint(report.Problems), "does not have retention.ms=-1;") {
			t.Errorf("got %+v, ACLs %v", report, c.acls)
		}
	})
}

// The target uploads the recovered topics to the source's store. One of them is then deleted.
func TestEarlierPlanDoesNotChooseTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newLostCluster(t), newCluster(t, 1, 1)
		s.state.Groups[0].Offsets = append(s.state.Groups[0].Offsets, clusterstate.Offset{TopicID: usersID, Offset: 1})
		o := s.options(t)
		must(c.run(t.Context(), o))
		r := s.Replica("recovered", 11, 0)
		r.Owner.Broker, r.Topic, r.Private = "cluster.id="+targetID+" directory.id=recovered node.id=11", otherID, true
		r.Files[bucket.MetaFile] = []byte(strings.ReplaceAll(r.Owner.Broker, " ", "\n"))
		r.Claim(0)
		r.Log("orders-0").Upload(0, 40).Snapshot = catalogtest.EmptySnapshot()
		r.PutManifests()
		preview := must(Preview(t.Context(), c.target(), c.allMounts(), o))
		if report := must(c.run(t.Context(), o)); !report.Complete || len(preview.Attached) != 2 || len(preview.LeftOut) > 0 {
			t.Fatalf("a repeat: %+v, its preview: %+v", report, preview)
		}

		delete(c.topics, "orders")
		for _, m := range c.mounts {
			maps.DeleteFunc(m.dirs, func(name string, _ *fakeDir) bool { return strings.HasPrefix(name, "orders") })
		}
		_, previewed := Preview(t.Context(), c.target(), c.allMounts(), o)
		_, err := c.run(t.Context(), o)
		if got := fmt.Sprint(err); !strings.Contains(got, "(C; T, which is the target)") || got != fmt.Sprint(previewed) || c.topics["orders"] != nil {
			t.Fatalf("after the deletion: %v, its preview: %v", err, previewed)
		}
		o.Cluster = catalogtest.Cluster
		if report := must(c.run(t.Context(), o)); !report.Complete || len(report.Topics) != 2 || len(report.Groups) != 2 {
			t.Errorf("with the cluster: %+v", report)
		}
	})
}

func TestEditedPlanIsChecked(t *testing.T) {
	o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
	content := string(must(must(Generate(t.Context(), c.target(), o)).Plan.Marshal()))
	const retention = `"retention.ms": "9000000000000"`
	line := 1 + strings.Count(content[:strings.Index(content, retention)], "\n")
	for _, edit := range [][3]string{
		{retention, `"retention.ms": "1000"`, "with retention.ms=1000, Kafka deletes"},
		{`"retention.bytes": "-1"`, `"retention.bytes": "100"`, "with retention.bytes=100, Kafka deletes"},
		{retention + ",", "", "without retention.ms"},
		{retention, `"retention.ms": -1`, fmt.Sprintf("line %d: the value must be a string", line)},
		{retention, `"retention.ms" "-1"`, fmt.Sprintf("line %d: ", line)},
		{"11\n", "2\n", "replicas names broker 2"},
	} {
		head, topics, _ := strings.Cut(content, `"topics"`)
		_, err := attachplan.Parse([]byte(head + `"topics"` + strings.Replace(topics, edit[0], edit[1], 1)))
		if !strings.Contains(fmt.Sprint(err), edit[2]) {
			t.Errorf("with %s: got %v, want %q", edit[1], err, edit[2])
		}
	}
	accepted := strings.NewReplacer(retention, `"retention.ms": "1000"`, `"accept_retention": false`, `"accept_retention": true`)
	must(attachplan.Parse([]byte(accepted.Replace(content))))
}
