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

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/archive/overview"
	"github.com/tierfs/tierfs/internal/format/realignment"
)

// A refusal says why a partition must not be touched now.
type refusal string

func (r refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

// check returns the log of the new replicas, or a [refusal] unless an intent is safe and would last.
func (v *view) check(ctx context.Context, c *catalog.Catalog, p *partition, in realignment.Intent) (*catalog.Log, error) {
	if err := cmp.Or(checkStable(p), v.checkMounts(p.leader, false)); err != nil {
		return nil, err
	}
	topic, err := v.Kafka.settings(ctx, p.leader, p.topic)
	if err != nil {
		return nil, err
	}
	if err := checkTopic(topic); err != nil {
		return nil, err
	}
	brokers := slices.Clone(in.Replicas)
	if in.Spare != nil {
		brokers = append(brokers, *in.Spare)
	}
	needed, before39 := int64(2), false
	for _, broker := range brokers {
		s, err := v.checkBroker(ctx, p, broker, topic, in.IsSpare(broker) || slices.Contains(in.Replace, broker))
		if err != nil {
			return nil, err
		}
		needed = max(needed, s.number("min.insync.replicas"))
		before39 = before39 || s.before39
	}
	if left := int64(len(brokers) - 1); left < needed {
		return nil, refuse("only %d of its replicas would stay in sync, and %d must (two, and min.insync.replicas); "+
			"it needs a spare broker with automatic seeding and the same segment settings", left, needed)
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
			return refuse("broker %d is not running", broker)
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

// checkBroker returns a broker's settings of the topic. seeds is set if the broker gets a new replica.
func (v *view) checkBroker(ctx context.Context, p *partition, broker int32, leader settings, seeds bool) (s settings, err error) {
	if err := checkRunning(p, broker); err != nil {
		return s, err
	}
	if err := v.checkMounts(broker, true); seeds && err != nil {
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
	case seeds && !dir.acceptsNew:
		return s, refuse("the log directories of broker %d are cordoned or offline", broker)
	}
	return s, nil
}

// checkMounts checks all mounts of a broker, because Kafka chooses the log directory of a new replica.
func (v *view) checkMounts(broker int32, seeds bool) error {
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
		if seeds && !one.SeedsFromLeader {
			return refuse("the mount of broker %d needs a working kafka.bootstrap_servers, and a tierfs after 0.4.0", broker)
		}
	}
	return nil
}

// chooseSpare returns a broker for a temporary replica, or nil. It prefers the rack of the replaced
// broker, and spreads the partitions over the candidates.
func (v *view) chooseSpare(ctx context.Context, p *partition, replaced int32) (*int32, error) {
	leader, err := v.Kafka.settings(ctx, p.leader, p.topic)
	if err != nil {
		return nil, err
	}
	rank := func(broker int32) uint64 {
		n := xxh3.HashStringSeed(p.name(), uint64(broker)) >> 1
		if p.racks[broker] != p.racks[replaced] {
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
		_, err := v.checkBroker(ctx, p, broker, leader, true)
		if _, refused := errors.AsType[refusal](err); !refused {
			return &broker, err
		}
	}
	return nil, nil
}
