package attach

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// These are the names of Kafka's settings.
const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
	compactionLag  = "min.compaction.lag.ms"
	minISR         = "min.insync.replicas"
	remoteStorage  = "remote.storage.enable"
	autoCreate     = "auto.create.topics.enable"
)

// checkBrokers chooses the brokers, and reads the broker settings that matter to an attach.
func (g *generator) checkBrokers(ctx context.Context) error {
	if len(g.drafts) == 0 {
		return nil
	}
	if err := g.chooseBrokers(ctx); err != nil {
		return err
	}
	var creating []string
	for _, b := range g.cluster.Brokers {
		configs, err := g.target.Kafka.BrokerConfigs(ctx, b.Node)
		if err != nil {
			g.note("the settings of broker %d cannot be read, so %s and %s were not checked, and all inherited settings are set on the topics: %v",
				b.Node, autoCreate, minISR, err)
			g.brokerConfigs = nil
			break
		}
		g.brokerConfigs = append(g.brokerConfigs, configs)
		if configs[autoCreate] == "true" {
			creating = append(creating, strconv.Itoa(int(b.Node)))
		}
		n, _ := strconv.Atoi(configs[minISR]) // 0 means unknown
		g.minISR = max(g.minISR, n)
	}
	if creating != nil {
		g.note("%s is on (broker %s): a client that uses a topic before it is attached creates it, "+
			"and the attach of that topic fails; keep the clients stopped", autoCreate, listSome(creating, ", "))
	}
	return ctx.Err()
}

// readIntents finds the unfinished realignments of the source cluster.
func (g *generator) readIntents(ctx context.Context) (err error) {
	journal := bucket.RealignJournal{Store: g.Source.Store, Prefix: g.Source.Prefix, Cluster: g.plan.Source.Cluster}
	g.intents, err = journal.Intents(ctx)
	if objstore.Retryable(err) {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	if err != nil {
		g.note("an unfinished realignment may have changed a replication factor in the source: %v", err)
	}
	return ctx.Err()
}

// configure decides the settings and the replicas of each topic.
func (g *generator) configure(context.Context) error {
	spread := newAssigner(g.brokers)
	for _, d := range g.drafts {
		factor := g.replicationFactor(d)
		d.Configs = g.savedConfigs(d)
		maps.Copy(d.Configs, g.overrides(&d.Topic))
		required := g.minISR
		if n, err := strconv.Atoi(d.Configs[minISR]); err == nil {
			required = n
		}
		if required > factor && g.overrides(&d.Topic)[minISR] != "" {
			d.problems = append(d.problems, fmt.Sprintf("--topic-config %s=%d exceeds the replication factor %d", minISR, required, factor))
		} else if required > factor {
			d.Configs[minISR] = strconv.Itoa(factor)
			g.remark(d.Name, "%s is lowered from %d to the replication factor %d", minISR, required, factor)
		}
		g.checkCompaction(d)
		g.checkRetention(d)
		if len(d.problems) > 0 {
			continue
		}
		for i := range d.Partitions {
			d.Partitions[i].Replicas = spread.next(factor)
		}
	}
	return nil
}

func (g *generator) replicationFactor(d *draft) int {
	factor := g.ReplicationFactor
	if factor == 0 {
		factor = g.sourceFactor(d)
	}
	if factor > len(g.brokers) {
		d.problems = append(d.problems, fmt.Sprintf("the topic had %d replicas, but %s; start the other brokers, "+
			"or accept fewer replicas with --replication-factor %d", factor, g.tooFewBrokers(), len(g.brokers)))
	}
	return min(factor, len(g.brokers)) // a dry run continues, to find the other problems
}

// sourceFactor returns the replication factor that a topic had in the source cluster.
func (g *generator) sourceFactor(d *draft) int {
	saved := 0
	if d.source.saved != nil {
		saved = int(d.source.saved.Replicas)
	}

	// A mount of version 0.5.0 saves the temporary number of replicas, which differs by one.
	for _, in := range g.intents {
		original := len(in.Replicas)
		explained := saved == 0 || saved == original-1 || (saved == original+1 && in.Spare != nil)
		if in.TopicID == d.source.ID && explained {
			g.remark(d.Name, "the replication factor is %d, as before the unfinished realignment", original)
			return original
		}
	}
	if saved > 0 {
		return saved
	}

	factor := d.source.storedReplicas()
	g.remark(d.Name, "the replication factor is not saved; the store suggests %d, and --replication-factor sets another", factor)
	return factor
}

// usualFactor is the highest replication factor that is assumed for a deleted topic.
const usualFactor = 3

// storedReplicas estimates the replication factor from the volumes that have the topic.
func (c *candidate) storedReplicas() int {
	most := 0
	for _, number := range c.Partitions {
		var nodes []string
		for _, v := range c.Volumes {
			if v.Has(c.PartitionName(number)) {
				nodes = append(nodes, v.Node)
			}
		}
		most = max(most, len(distinct(nodes)))
	}
	if most == 0 {
		most = min(len(c.Volumes), usualFactor)
	}
	return max(most, 1)
}

// savedConfigs returns the settings that a topic takes from the source. Retention and the cleanup
// policy are always among them, because the target's defaults could delete attached records.
func (g *generator) savedConfigs(d *draft) map[string]string {
	configs := map[string]string{cleanupPolicy: "delete", retentionMs: "-1", retentionBytes: "-1"}
	saved := d.source.saved
	if saved == nil || saved.Effective == nil {
		report := g.topicShortfall
		if g.overrides(&d.Topic)[cleanupPolicy] != "" {
			report = g.remark
		}
		report(d.Name, "no settings are saved; the topic gets cleanup.policy=delete, unlimited retention and otherwise the target's defaults, "+
			"and --topic-config sets others")
		isCompacted := func(r resolved) bool { return r.compacted }
		if slices.ContainsFunc(d.logs, isCompacted) && g.overrides(&d.Topic)[cleanupPolicy] == "" {
			g.remark(d.Name, "the log was compacted; use --topic-config cleanup.policy=compact to continue that")
		}
		return configs
	}
	for key, value := range saved.Effective {
		_, own := saved.Configs[key]
		if !own && (protectsRecords(key) || g.mustPin(d, key, value)) {
			configs[key] = value
		}
	}
	for key, value := range saved.Configs {
		if belongsToSource(key) {
			g.remark(d.Name, "%s is not carried over, because it refers to the source cluster", key)
		} else {
			configs[key] = value
		}
	}
	if saved.Effective[remoteStorage] == "true" && g.mayBeginLate(d) {
		g.topicShortfall(d.Name, remoteNotAttached)
	}
	return configs
}

// mayBeginLate reports whether one of a topic's logs may begin after Kafka's log start offset.
func (g *generator) mayBeginLate(d *draft) bool {
	for number, r := range d.logs {
		start, _, _ := g.offsetsAtPoint(d.source, int32(number))
		if r.Start > max(start, r.checkpointed) {
			return true
		}
	}
	return false
}

// protectsRecords reports whether Kafka could delete attached records if a topic lacked a setting.
func protectsRecords(key string) bool {
	return key == cleanupPolicy || key == retentionMs || key == retentionBytes
}

// belongsToSource reports whether a setting refers to the source's brokers or its remote storage.
func belongsToSource(key string) bool {
	return strings.HasSuffix(key, ".replication.throttled.replicas") ||
		strings.HasPrefix(key, "remote.") || key == "confluent.placement.constraints"
}

// checkCompaction finds out whether compaction keeps a topic from being attached as the source had it.
func (g *generator) checkCompaction(d *draft) {
	policy := d.Configs[cleanupPolicy]
	// Only DeleteRecords can move a log start into a batch, and Kafka refuses it for this policy.
	inside := slices.IndexFunc(d.logs, func(r resolved) bool { return r.First < r.Start })
	if inside >= 0 && strings.Contains(policy, "compact") && !strings.Contains(policy, "delete") {
		d.problems = append(d.problems, fmt.Sprintf("%s starts inside a batch, and with %s=%s Kafka cannot delete the records before offset %d; "+
			"attach it with --topic %s --topic-config cleanup.policy=compact,delete --topic-config retention.ms=-1, and then change the policy",
			d.SourceDir(int32(inside)), cleanupPolicy, policy, d.logs[inside].Start, d.SourceName))
	}
}

// checkRetention finds out whether the topic's retention would delete attached records at once.
func (g *generator) checkRetention(d *draft) {
	for _, key := range d.ExceededRetention(g.plan.Created) {
		text := fmt.Sprintf("with %s=%s, Kafka deletes attached records at once", key, d.Configs[key])
		if g.acceptsRetention(d.Name) {
			g.plan.AcceptRetention = true // the format has no such field for one topic
			g.remark(d.Name, "%s", text)
		} else {
			d.problems = append(d.problems, fmt.Sprintf("%s; keep them with --topic-config %s=-1, or use --accept-retention", text, key))
		}
	}
}
