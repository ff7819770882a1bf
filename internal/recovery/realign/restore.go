package realign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/clock"
)

// rollbackTimeout is how long a command that stops tries to restore the original replicas.
const rollbackTimeout = time.Minute

const (
	errForeign refusal = "another reassignment has changed its replicas"
	errDeleted refusal = "its topic was deleted"
	// Kafka 4.4 rejects each assignment that names a cordoned broker, even if that keeps its replica.
	errRejected refusal = "Kafka rejects the assignment; if one of its brokers is cordoned, uncordon it for now"
)

// observe returns the partition as its leader and the controller see it. It also returns the partition
// with errForeign, which means that no step of the intent leads to its replicas.
func (m *move) observe(ctx context.Context) (p *partition, err error) {
	broker := int32(anyBroker)
	for range 2 {
		described, err := m.Kafka.describe(ctx, broker, m.Topic)
		if err != nil {
			return nil, err
		}
		p = described.partitions[m.Name()]
		if p == nil || p.topicID != m.TopicID {
			return nil, errDeleted
		}
		broker = p.leader // anyBroker if it has none
	}
	if !m.Explains(p.replicas) || !m.Explains(without(p.replicas, p.removing...)) {
		return p, errForeign
	}
	return p, nil
}

// assign sends an assignment. It fails with errRejected if a retry would not help.
func (m *move) assign(ctx context.Context, p *partition, replicas []int32) error {
	err := m.Kafka.assign(ctx, p, replicas)
	if errors.Is(err, kerr.InvalidReplicaAssignment) {
		return fmt.Errorf("%w: %w", errRejected, err)
	}
	return err
}

// assignWithLease sends an assignment that may remove a replica.
func (m *move) assignWithLease(ctx context.Context, p *partition, replicas []int32) error {
	return m.lease.guard(ctx, func(ctx context.Context) error { return m.assign(ctx, p, replicas) })
}

// resume gives the partition of an interrupted command its original replicas.
func (m *move) resume(ctx context.Context) error {
	m.report("finishing the work of an earlier command")
	p, err := m.observe(ctx)
	if errors.Is(err, errDeleted) {
		return m.abandon(ctx, p, err)
	} else if err != nil {
		return err
	}
	m.leader = p.leader
	if missing := without(m.Replicas, p.replicas...); len(missing) > 0 && p.leader >= 0 {
		m.expectSeed(ctx, p)
		if _, err := m.add(ctx, missing[0]); err != nil {
			return err
		}
	}
	return m.restore(ctx)
}

// expectSeed finds the size of a seeded replica if it can. A missing replica is added in any case.
func (m *move) expectSeed(ctx context.Context, p *partition) {
	if c, err := m.view.openCatalog(ctx, m.Name()); err == nil {
		if l, err := m.view.seedableLog(ctx, c, p); err == nil {
			m.seedBytes, m.seedNext = l.Bytes(), l.Next
		}
	}
}

// restore leads from any state of the intent to the original replicas, and then deletes the intent. It
// never sends an assignment while another is in progress, because Kafka would merge the two.
func (m *move) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, stepTimeout, errors.New("not all replicas are in sync"))
	defer cancel()
	sent := false // the original replicas are sent in any case, because the leader's view may be outdated
	err := m.poll(ctx, func(p *partition) (bool, error) {
		missing, lagging := without(m.Replicas, p.replicas...), without(m.Replicas, p.isr...)
		removesOriginal := len(without(m.Replicas, p.removing...)) < len(m.Replicas)
		needsSpare := len(lagging) > 0 && slices.ContainsFunc(p.isr, m.IsSpare)
		switch {
		case p.leader < 0: // the spare replica may be the only one that can be elected
			return false, errors.New("it has no leader")
		case removesOriginal || slices.ContainsFunc(p.adding, m.IsSpare):
			return false, m.assignWithLease(ctx, p, nil)
		case len(missing) > 0 && !p.moving():
			return false, m.assign(ctx, p, append(leaderFirst(p), missing...))
		case p.moving() || needsSpare:
			return false, checkRunning(p, lagging...)
		case sent && slices.Equal(p.replicas, m.Replicas):
			if p.leader != m.Leader {
				m.report("Kafka has meanwhile moved its leader from broker %d to broker %d", m.Leader, p.leader)
			}
			return true, nil
		}
		sent = true
		err := m.assignWithLease(ctx, p, m.Replicas)
		if errors.Is(err, errRejected) && slices.Equal(p.replicas, m.Replicas) {
			clock.Sleep(ctx, metadataLag) // the next view shows any earlier assignment
			return false, context.Cause(ctx)
		}
		return false, err
	})
	if err != nil {
		return err
	}
	m.report("has its original replicas %v", m.Replicas)
	return m.deleteIntent(ctx)
}

func (m *move) deleteIntent(ctx context.Context) error {
	key := m.journal(m.cluster).Key(m.RealignIntent)
	err := m.lease.guard(ctx, func(ctx context.Context) error { return m.Store.Delete(ctx, key) })
	m.unfinished = err != nil
	return err
}

// abandon handles an error of observe. It deletes the intent if there is nothing left to restore.
// Another tool may have mistaken the temporary number of replicas for the replication factor, so a
// partition with fewer replicas than it had stays reported.
func (m *move) abandon(ctx context.Context, p *partition, why error) error {
	switch {
	case errors.Is(why, errDeleted):
		m.report("%v", why)
		return m.deleteIntent(ctx)
	case !errors.Is(why, errForeign):
		return why
	}
	target := without(p.replicas, p.removing...)
	if len(target) < len(m.Replicas) {
		return refuse("it has only %v; assign it %d replicas, or delete the object %s",
			target, len(m.Replicas), m.journal(m.cluster).Key(m.RealignIntent))
	}
	return cmp.Or(m.deleteIntent(ctx), refuse("it keeps %v, so check that you want all of these", target))
}

// rollBack tries to restore a partition after a failure, even if ctx has ended.
func (m *move) rollBack(ctx context.Context) error {
	if !m.unfinished {
		return nil
	}
	m.report("stopping; restoring its replicas for up to %v", rollbackTimeout)
	timedOut := errors.New("a replica is still catching up, or Kafka does not respond")
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), rollbackTimeout, timedOut)
	defer cancel()
	for {
		p, err := m.observe(ctx)
		if err == nil {
			err = m.restore(ctx)
		} else {
			err = m.abandon(ctx, p, err)
		}
		if err == nil {
			return nil
		}
		if _, refused := errors.AsType[refusal](err); refused || !clock.Sleep(ctx, time.Second) {
			return fmt.Errorf("%s may not have its original replicas %v: %w; run the command again to finish",
				m.Name(), m.Replicas, err)
		}
	}
}
