package realign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/overview"
)

// segmentsPerSecond is about how fast a mount seeds a replica in the benchmark group auto-seed.
const segmentsPerSecond = 100

// A refusal says why a partition must not be touched now.
type refusal string

func (r refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

// check returns the log of the new replicas, or a [refusal] unless a plan is safe and would last.
func (v *view) check(ctx context.Context, c *catalog.Catalog, p *partition, d *Diverged) (*catalog.Log, error) {
	if err := cmp.Or(checkStable(p), v.checkMounts(p.leader, 0)); err != nil {
		return nil, err
	}
	topic, err := v.Kafka.settings(ctx, p.leader, p.topic)
	if err != nil {
		return nil, err
	}
	if err := checkTopic(topic); err != nil {
		return nil, err
	}
	brokers := slices.Clone(d.Replicas)
	if d.Spare != nil {
		brokers = append(brokers, *d.Spare)
	}
	needed, before39 := int64(2), false
	for _, broker := range brokers {
		seeds := 0
		if d.IsSpare(broker) || slices.Contains(d.Replace, broker) {
			seeds = d.Segments
		}
		s, err := v.checkBroker(ctx, p, broker, topic, seeds)
		if err != nil {
			return nil, err
		}
		needed = max(needed, s.number("min.insync.replicas"))
		before39 = before39 || s.before39
	}
	if left := int64(len(brokers) - 1); left < needed {
		return nil, refuse("only %d of its replicas would stay in sync, and %d must (two, and min.insync.replicas); "+
			"it needs a spare broker that can seed it, and has the same segment settings", left, needed)
	}
	l, err := v.seedableLog(ctx, c, p)
	if err != nil {
		return nil, err
	}
	rollsByTime := l.Segments[len(l.Segments)-1].Size < topic.number("segment.bytes")*9/10
	if before39 && rollsByTime {
		return nil, refuse("it rolls by time, and before Kafka 3.9 a follower that catches up starts its own clock; " +
			"upgrade Kafka, or lower segment.bytes")
	}
	return l, nil
}

func checkStable(p *partition) error {
	switch lagging := without(p.replicas, p.isr...); {
	case p.moving():
		return refuse("another reassignment is moving it; try again afterwards")
	case len(lagging) > 0:
		return refuse("the replica on broker %d is not in sync; try again when it is", lagging[0])
	}
	return nil
}

func checkRunning(p *partition, brokers ...int32) error {
	for _, broker := range brokers {
		if _, running := p.racks[broker]; !running {
			return refuse("broker %d is not running; try again when it is", broker)
		}
	}
	return nil
}

func checkTopic(s settings) error {
	switch {
	case s.number("segment.jitter.ms") != 0:
		return refuse("its replicas would diverge again; set segment.jitter.ms (log.roll.jitter.ms) to 0")
	case strings.Contains(s.values["cleanup.policy"], "compact"):
		return refuse("it is compacted, and each broker's log cleaner chooses its own boundaries")
	case s.values["remote.storage.enable"] == "true":
		return refuse("a topic with remote.storage.enable is not seeded")
	}
	return nil
}

// checkBroker returns a broker's settings of the topic. seeds is how many segments it has to seed.
func (v *view) checkBroker(ctx context.Context, p *partition, broker int32, leader settings, seeds int) (s settings, err error) {
	if err := checkRunning(p, broker); err != nil {
		return s, err
	}
	if err := v.checkMounts(broker, seeds); seeds > 0 && err != nil {
		return s, err
	}
	if s, err = v.Kafka.settings(ctx, broker, p.topic); err != nil {
		return s, err
	}
	for _, key := range []string{"segment.bytes", "segment.ms", "segment.jitter.ms", "segment.index.bytes"} {
		if s.values[key] != leader.values[key] {
			return s, refuse("its replicas would diverge again, because %s is %s on broker %d and %s on broker %d; "+
				"set it on the topic", key, leader.values[key], p.leader, s.values[key], broker)
		}
	}
	switch dir, err := v.Kafka.directory(ctx, broker, p); {
	case err != nil:
		return s, err
	case dir.future:
		return s, refuse("broker %d is moving it to another log directory; try again afterwards", broker)
	case !dir.acceptsNew: // even if it keeps its replica; see errRejected
		return s, refuse("the log directories of broker %d are cordoned or offline; try again when one is not", broker)
	}
	return s, nil
}

// checkMounts checks all mounts of a broker, because Kafka chooses the log directory of a new replica.
func (v *view) checkMounts(broker int32, seeds int) error {
	volumes := v.volumes[fmt.Sprint(broker)]
	if len(volumes) == 0 {
		return refuse("broker %d has no volume under this prefix", broker)
	}
	hinders := func(code string) bool {
		return slices.Contains([]string{"paused", "lifecycle-doubt", "objects-archived", "twin"}, code)
	}
	for _, one := range volumes {
		working := one.Health == overview.OK || one.Health == overview.Warning
		if !working || slices.ContainsFunc(one.Problems, hinders) {
			state := cmp.Or(strings.Join(one.Problems, ", "), string(one.Health))
			return refuse("the mount of broker %d is not ready (%s); see `tierfs status --from STORE`", broker, state)
		}
		switch timeout := one.Summary.AutoSeedSeconds; {
		case seeds > 0 && timeout == 0:
			return refuse("the mount of broker %d does not seed; it needs kafka.auto_seed "+
				"and a working kafka.bootstrap_servers", broker)
		case float64(seeds) > timeout*segmentsPerSecond:
			return refuse("its %d segments need a kafka.auto_seed_timeout of %d s on broker %d; beyond 60 s, "+
				"move the replica away, and seed it by hand", seeds, seeds/segmentsPerSecond+1, broker)
		}
	}
	return nil
}

// chooseSpare returns a broker for a temporary replica, or nil. It prefers the rack of the replaced
// broker, and spreads the partitions over the candidates.
func (v *view) chooseSpare(ctx context.Context, p *partition, d *Diverged) (*int32, error) {
	leader, err := v.Kafka.settings(ctx, p.leader, p.topic)
	if err != nil {
		return nil, err
	}
	rank := func(broker int32) uint64 {
		n := xxh3.HashStringSeed(p.name(), uint64(broker)) >> 1
		if p.racks[broker] != p.racks[d.Replace[0]] {
			n |= 1 << 63
		}
		return n
	}
	brokers := slices.SortedFunc(maps.Keys(p.racks), func(a, b int32) int { return cmp.Compare(rank(a), rank(b)) })
	nearlyFull := func(one overview.Volume) bool { return slices.Contains(one.Problems, "disk-high") }
	for _, broker := range without(brokers, p.replicas...) {
		if slices.ContainsFunc(v.volumes[fmt.Sprint(broker)], nearlyFull) {
			continue
		}
		_, err := v.checkBroker(ctx, p, broker, leader, d.Segments)
		if _, refused := errors.AsType[refusal](err); !refused {
			return &broker, err
		}
	}
	return nil, nil
}
