package attach

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// toolCommand returns a shell command of one line that runs one of Kafka's tools on the target. It
// returns a comment instead if an argument has a control character, or surrounding spaces that the
// tool would trim.
func toolCommand(target attachplan.Target, tool string, args []string) string {
	words := []string{tool, "--bootstrap-server", target.BootstrapServers}
	if target.CommandConfig != "" {
		words = append(words, "--command-config", target.CommandConfig)
	}
	words = append(words, args...)
	for i, word := range words {
		if word != strings.TrimSpace(word) || strings.ContainsFunc(word, unicode.IsControl) {
			return fmt.Sprintf("# use Kafka's Admin API, because a name has whitespace or control characters: %s %q", tool, args)
		}
		words[i] = human.ShellQuote(word)
	}
	return strings.Join(words, " ")
}

// aclCommand returns the line of [attachplan.Plan.NotApplied] for an ACL.
func aclCommand(target attachplan.Target, acl attachplan.ACL) string {
	permission := "--" + strings.ToLower(acl.Permission)
	args := []string{
		"--add", permission + "-principal", acl.Principal, permission + "-host", acl.Host,
		"--operation", strings.ReplaceAll(acl.Operation, "_", ""), "--resource-pattern-type", strings.ToLower(acl.PatternType),
	}
	switch acl.ResourceType {
	case "CLUSTER":
		args = append(args, "--cluster")
	case "USER":
		args = append(args, "--user-principal", acl.ResourceName)
	default:
		args = append(args, "--"+strings.ReplaceAll(strings.ToLower(acl.ResourceType), "_", "-"), acl.ResourceName)
	}
	return "ACL: " + toolCommand(target, "kafka-acls.sh", args)
}

// planQuotas lists the saved quotas. They are not applied: they belong to clients rather than to
// topics, and were chosen for the capacity of another cluster.
func (g *generator) planQuotas() {
	if g.state == nil || len(g.state.Quotas) == 0 || len(g.drafts) == 0 ||
		(g.state.Cluster == g.cluster.ID && !g.earlier) {
		return
	}
	for _, q := range g.state.Quotas {
		var values []string
		for _, key := range slices.Sorted(maps.Keys(q.Values)) {
			values = append(values, key+"="+strconv.FormatFloat(q.Values[key], 'f', -1, 64))
		}
		args := []string{"--alter", "--add-config", strings.Join(values, ",")}
		for _, e := range q.Entity {
			args = append(args, "--entity-type", strings.TrimSuffix(e.Type, "-id")+"s")
			if e.Name == nil {
				args = append(args, "--entity-default")
			} else {
				args = append(args, "--entity-name", *e.Name)
			}
		}
		g.plan.NotApplied = append(g.plan.NotApplied, "quota: "+toolCommand(g.plan.Target, "kafka-configs.sh", args))
	}
	g.note("saved quotas that are not applied, because they belong to clients and not to topics: %d; the `not applied:` lines have their commands", len(g.state.Quotas))
}
