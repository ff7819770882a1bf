//go:build nightly

package recovery

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// TestAttachSettingsAndACLs recovers a cluster with Kafka 3.9 into a newer one that has other
// defaults, a topic of its own and a controller mutation quota. It compares what the two describe.
func TestAttachSettingsAndACLs(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 2)
	store := fixture.FSStore(t)
	options := func(name string) rig.Options {
		o := fixture.BackupOptions(store, name)
		o.Broker["authorizer.class.name"] = kafkaserver.SASLProperties()["authorizer.class.name"]
		o.Broker["super.users"] = "User:ANONYMOUS"
		return o
	}
	o := options("before")
	var err error
	o.Install, err = fixture.Install.Previous()
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(o.Broker, map[string]string{
		"min.insync.replicas": "2", "message.max.bytes": "4000000", "log.message.timestamp.type": "LogAppendTime", "log.roll.hours": "5",
	})
	old := fixture.StartSite(t, o, "before")
	orders := old.Create("orders", 6, 0)
	old.Write("orders", orders, false, 60)
	// Kafka 4 needs segments of 1 MiB. The ledger can verify only the producers' timestamps.
	small := old.Create("small", 1, 0, "config.segment.bytes=500000", "config.message.timestamp.type=CreateTime")
	old.Write("small", small, false, 6)
	for _, acls := range []*kadm.ACLBuilder{
		kadm.NewACLs().Allow("User:app").Topics("ord").Groups("connect-").TransactionalIDs("tx-").ResourcePatternType(kadm.ACLPatternPrefixed),
		kadm.NewACLs().Allow("User:registry").Groups("schema-registry").ResourcePatternType(kadm.ACLPatternLiteral),
		kadm.NewACLs().Deny("User:CN=it's $HOME, O=x").DenyHosts("127.0.0.2").TransactionalIDs("*").ResourcePatternType(kadm.ACLPatternLiteral),
	} {
		_, err := old.Admin.CreateACLs(old.Ctx, acls.Operations(kadm.OpDescribe))
		old.Must(err)
	}
	createACLs(old.Node, old.Admin, kadm.NewACLs().Allow("User:ops").Clusters().Operations(kadm.OpDescribeConfigs))
	old.Must(store.AwaitState(old.Ctx, old.ID, "the ACLs", func(state *clusterstate.State) bool { return len(state.ACLs) == 6 }))
	old.BackedUp("orders", orders)
	old.BackedUp("small", small)
	savedACLs := describeACLs(old)
	saved := map[string]map[string]string{"orders": topicSettings(old, "orders", false), "small": topicSettings(old, "small", false)}
	old.Must(old.Broker.Kill())

	o = options("after")
	o.Broker["controller.quota.window.num"] = "2"
	s := fixture.StartSite(t, o, "after")
	s.Create("_schemas", 1, 0)
	limitMutations(s, 2) // a burst of four partitions, which orders exceeds
	r, err := s.Daemon.Run(s.Ctx, s.AttachArgs(store, "before", s.View())...)
	s.Must(err)
	t.Log(r.Stdout, r.Stderr)
	if r.Code != 1 || strings.Contains(r.Stdout, "not attached:") || !strings.Contains(r.Stdout, "incomplete: small: segment.bytes=500000 is not") {
		t.Fatalf("attach ended with status %d", r.Code)
	}
	s.Attached("small", small, 0)

	differences := map[string]string{
		"min.insync.replicas": "is lowered from 2", "message.format.version": "=3.0-IV1", "message.downconversion.enable": "=true",
		"message.timestamp.difference.max.ms": "=9223372036854775807",
	}
	for topic, before := range saved {
		after := topicSettings(s, topic, false)
		for key, value := range before {
			named, differs := differences[key]
			if differs && !strings.Contains(r.Stdout, key+named) && !strings.Contains(r.Stdout, key+" "+named) {
				t.Errorf("the report does not name %s", key)
			}
			if !differs && after[key] != value && topic+" "+key != "small segment.bytes" {
				t.Errorf("%s has %s=%s; it had %s", topic, key, after[key], value)
			}
		}
	}
	pinned := "[cleanup.policy max.message.bytes message.timestamp.after.max.ms message.timestamp.type min.insync.replicas retention.bytes retention.ms segment.ms]"
	if got := fmt.Sprint(slices.Sorted(maps.Keys(topicSettings(s, "orders", true)))); got != pinned {
		t.Errorf("orders has its own %s; want %s", got, pinned)
	}

	// The wildcard could affect the target's own clients, so it is limited to the prefix that is allowed.
	want := append(savedACLs, "TRANSACTIONAL_ID PREFIXED tx- DENY User:CN=it's $HOME, O=x 127.0.0.2 DESCRIBE")
	slices.Sort(want)
	if commands := runACLCommands(s, r.Stdout); commands != 2 {
		t.Errorf("the report has %d commands; want those of the cluster and the wildcard", commands)
	}
	s.Eventually("the broker has all ACLs", func() (bool, error) { return len(describeACLs(s)) >= len(want), nil })
	if got := describeACLs(s); !slices.Equal(got, want) {
		t.Errorf("the target has the ACLs %q; want %q", got, want)
	}
}

// topicSettings returns a topic's effective settings, or only its own.
func topicSettings(s *fixture.Site, name string, own bool) map[string]string {
	s.T.Helper()
	all, err := s.Admin.DescribeTopicConfigs(s.Ctx, name)
	s.Must(err)
	s.Must(all[0].Err)
	values := map[string]string{}
	for _, c := range all[0].Configs {
		if !own || c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			values[c.Key] = c.MaybeValue()
		}
	}
	return values
}

// describeACLs returns the cluster's ACLs as sorted lines.
func describeACLs(s *fixture.Site) (lines []string) {
	s.T.Helper()
	filter := kadm.NewACLs().AnyResource().Allow().AllowHosts().Deny().DenyHosts().Operations().ResourcePatternType(kadm.ACLPatternAny)
	results, err := s.Admin.DescribeACLs(s.Ctx, filter)
	s.Must(err)
	for _, r := range results {
		s.Must(r.Err)
		for _, a := range r.Described {
			lines = append(lines, fmt.Sprintf("%s %s %s %s %s %s %s", a.Type, a.Pattern, a.Name, a.Permission, a.Principal, a.Host, a.Operation))
		}
	}
	slices.Sort(lines)
	return lines
}

// limitMutations sets the number of partitions that each client may create per second.
func limitMutations(s *fixture.Site, rate float64) {
	s.T.Helper()
	results, err := s.Admin.AlterClientQuotas(s.Ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id"}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "controller_mutation_rate", Value: rate}},
	}})
	s.Must(err)
	s.Must(results[0].Err)
}

// runACLCommands has a shell parse the ACL commands in a report, runs Kafka's tool with the
// resulting arguments, and returns the number of commands.
func runACLCommands(s *fixture.Site, report string) (n int) {
	s.T.Helper()
	for line := range strings.Lines(report) {
		if args, ok := strings.CutPrefix(line, "not applied: ACL: kafka-acls.sh "); ok {
			words, err := exec.CommandContext(s.Ctx, "sh", "-c", `printf '%s\n' `+args).Output()
			s.Must(err)
			_, err = fixture.Install.Tool(s.Ctx, "org.apache.kafka.tools.AclCommand", strings.Split(strings.TrimSpace(string(words)), "\n")...)
			s.Must(err)
			n++
		}
	}
	return n
}
