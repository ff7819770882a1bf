package realign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
)

const (
	// A wait polls with a backoff between these intervals.
	firstPoll, maxPoll = 50 * time.Millisecond, 5 * time.Second
	// removalTimeout limits the wait for a broker to delete a replica, and stepTimeout the other waits.
	removalTimeout = time.Minute
	stepTimeout    = 30 * time.Minute
	// metadataLag is how long a leader may take to learn of an assignment.
	metadataLag = 15 * time.Second
)

var (
	errCopied     = errors.New("the new replica was not seeded, so Kafka copies it")
	errMisaligned = errors.New("the new replica has other boundaries than the leader's")
)

// A move takes one partition through its reassignments.
type move struct {
	*run
	*Diverged
	view       *view
	leader     int32     // when this command began the move
	seedBytes  int64     // the size of a seeded replica, or 0 if it is unknown
	seedNext   uint64    // the offset at which it ends
	unfinished bool      // the store may have the intent
	rested     time.Time // see restFactor
	refused    error     // why the work of an earlier command cannot be finished now
}

func (m *move) report(format string, args ...any) {
	m.Step(m.Name() + ": " + fmt.Sprintf(format, args...))
}

// realign replaces the diverged replicas, unless the partition has changed since the preview.
func (m *move) realign(ctx context.Context) error {
	err := m.prepare(ctx)
	if _, refused := errors.AsType[refusal](err); refused {
		m.LeftOut = err.Error()
		return nil
	} else if err != nil {
		return err
	}
	m.unfinished = true
	err = m.lease.guard(ctx, func(ctx context.Context) error { return m.journal(m.cluster).Put(ctx, m.RealignIntent) })
	if err != nil { // the store may have it all the same
		return errors.Join(err, m.deleteIntent(context.WithoutCancel(ctx)))
	}
	replicas := m.Replicas
	if m.Spare != nil {
		if replicas, err = m.add(ctx, *m.Spare); err != nil {
			return err
		}
	}
	for _, broker := range m.Replace {
		if err := m.remove(ctx, broker, replicas); err != nil {
			return err
		}
		if replicas, err = m.add(ctx, broker); err != nil {
			return err
		}
	}
	err = m.restore(ctx)
	m.Realigned = err == nil
	return err
}

// prepare waits until the store has the sealed segments of the replicas that stay. A new replica would
// otherwise fetch those records, and miss a roll that the current settings do not explain.
func (m *move) prepare(ctx context.Context) error {
	p, err := m.recheck(ctx, m.Replicas)
	if err != nil {
		return err
	}

	for _, broker := range without(m.Replicas, m.Replace...) {
		end, err := m.view.sealedEnd(ctx, m.Name(), m.TopicID, broker)
		if err == nil && end > 0 {
			err = m.awaitUploads(ctx, broker, end)
		}
		if err != nil {
			return err
		}
	}

	return m.replan(ctx, p)
}

// replan compares the replicas again, because new uploads may show that other followers differ.
func (m *move) replan(ctx context.Context, p *partition) error {
	now, _, err := m.view.compare(ctx, p)
	if err != nil {
		return err
	}
	if now == nil {
		return refuse("its manifests no longer show a replica that is worth replacing")
	}

	added := without(now.Replace, m.Replace...)
	newAdvice := now.LeaderDiffers != "" && m.LeaderDiffers == ""
	now.Spare = m.Spare
	*m.Diverged = *now
	switch {
	case now.LeftOut != "":
		return refusal(now.LeftOut)
	case newAdvice:
		return refuse("new uploads show that %s", now.LeaderDiffers)
	}

	if _, err := m.recheck(ctx, m.Replicas); err != nil {
		return err
	}
	for _, broker := range added {
		m.report("also replacing the replica on broker %d, because new uploads show that it differs", broker)
	}
	return nil
}

// recheck applies the rules of the preview to the current state, which must have these replicas.
func (m *move) recheck(ctx context.Context, replicas []int32) (p *partition, err error) {
	m.view, err = m.openView(ctx, m.cluster)
	if err != nil {
		return nil, err
	}
	c, err := m.view.openCatalog(ctx, m.Name())
	if err != nil {
		return nil, err
	}
	if p, err = m.observeStable(ctx, replicas); err != nil {
		return nil, err
	}
	l, err := m.view.check(ctx, c, p, m.Diverged)
	if err != nil {
		return nil, err
	}
	m.seedBytes, m.seedNext = l.Bytes(), l.Next
	return m.observeStable(ctx, replicas) // the checks may have taken seconds
}

func (m *move) observeStable(ctx context.Context, replicas []int32) (*partition, error) {
	switch p, err := m.observe(ctx); {
	case err != nil:
		return nil, err
	case !slices.Equal(p.replicas, replicas):
		return nil, errForeign
	default:
		return p, cmp.Or(m.checkLeader(p), checkStable(p))
	}
}

func (m *move) checkLeader(p *partition) error {
	if p.leader != m.leader {
		return refuse("broker %d is no longer its leader; run the command again", m.leader)
	}
	return nil
}

// leaderFirst returns a copy of a partition's replicas that begins with its leader.
func leaderFirst(p *partition) []int32 {
	return slices.Insert(without(p.replicas, p.leader), 0, p.leader)
}

// remove takes a broker out of the given replicas.
func (m *move) remove(ctx context.Context, broker int32, replicas []int32) error {
	p, err := m.recheck(ctx, replicas)
	if err != nil {
		return err
	}
	m.report("removing the replica on broker %d", broker)
	return m.assignWithLease(ctx, p, without(leaderFirst(p), broker))
}

// add gives a broker a seeded replica, and verifies it. It returns the new assignment.
func (m *move) add(ctx context.Context, broker int32) (replicas []int32, err error) {
	m.report("adding a seeded replica on broker %d", broker)
	old, err := m.view.manifest(ctx, broker, &partition{topic: m.Topic, topicID: m.TopicID, number: m.Partition})
	if err != nil {
		return nil, err
	}
	// A broker that learns of the removal and the addition at once keeps its directory.
	err = m.await(ctx, broker, "deleted its replica", removalTimeout, func(p *partition) (bool, error) {
		dir, err := m.Kafka.directory(ctx, broker, p)
		if err != nil || dir.exists || p.moving() || slices.Contains(p.replicas, broker) {
			return false, err
		}
		replicas = append(leaderFirst(p), broker)
		return true, m.assign(ctx, p, replicas)
	})
	if err != nil {
		return nil, err
	}
	return replicas, m.verify(ctx, broker, old)
}

// verify waits until a new replica is in sync, and has the leader's boundaries in all segments that
// were sealed by then. old is the manifest of the broker's previous replica, or nil.
func (m *move) verify(ctx context.Context, broker int32, old *bucket.Manifest) error {
	follower, err := m.awaitManifest(ctx, broker, old)
	if err != nil {
		return err
	}

	// The newest seeded segments may come from a follower that has uploaded before the leader. After
	// them, the replica has rolled by its own rules.
	end, err := m.view.sealedEnd(ctx, m.Name(), m.TopicID, m.leader, broker)
	if err != nil {
		return err
	}
	end = max(end, follower.Next)

	m.report("comparing the segments of broker %d with the leader's uploads", broker)
	if err := m.awaitUploads(ctx, m.leader, end); err != nil {
		return err
	}
	what := fmt.Sprintf("rolled and uploaded the leader's segments before offset %d", end)
	return m.await(ctx, broker, what, stepTimeout, func(p *partition) (bool, error) {
		follower, err := m.view.manifest(ctx, broker, p)
		if follower == nil {
			return false, err
		}
		return follower.Next >= end, m.checkAligned(ctx, broker, p, follower)
	})
}

// awaitUploads waits until a broker's manifest has all segments before an offset.
func (m *move) awaitUploads(ctx context.Context, broker int32, end uint64) error {
	notice := sync.OnceFunc(func() { m.report("waiting for broker %d to upload its segments before offset %d", broker, end) })
	what := fmt.Sprintf("uploaded its segments before offset %d", end)
	return m.await(ctx, broker, what, stepTimeout, func(p *partition) (bool, error) {
		m.view.keys.Clear()
		manifest, err := m.view.manifest(ctx, broker, p)
		if manifest != nil && manifest.Next >= end {
			return true, nil
		}
		notice()
		return false, err
	})
}

// awaitManifest returns the first manifest of a new replica in sync that has all seeded segments.
func (m *move) awaitManifest(ctx context.Context, broker int32, old *bucket.Manifest) (follower *bucket.Manifest, err error) {
	began, opened := time.Now(), false
	err = m.await(ctx, broker, "caught up and stored a manifest", stepTimeout, func(p *partition) (_ bool, err error) {
		if !slices.Contains(p.replicas, broker) && time.Since(began) > metadataLag {
			return false, errForeign // another tool has canceled the reassignment
		}
		if !opened {
			dir, err := m.Kafka.directory(ctx, broker, p)
			if err != nil || !dir.exists {
				return false, err
			}
			opened = true
			m.rested = time.Now().Add(min(restFactor*time.Since(began), time.Minute))
			m.report("waiting for broker %d to catch up, and for its next manifest", broker)
			return false, m.checkSeeded(ctx, broker, p, dir.size)
		}
		if p.moving() || !slices.Contains(p.isr, broker) {
			return false, nil
		}

		m.view.keys.Clear()
		follower, err = m.view.manifest(ctx, broker, p)
		if follower == nil || (old != nil && follower.Incarnation == old.Incarnation) {
			return false, err
		}
		err = m.checkAligned(ctx, broker, p, follower) // a replica that differs may never reach seedNext
		return follower.Next >= m.seedNext, err
	})
	return follower, err
}

// checkSeeded judges a replica that has just appeared. A seeded one has its full size at once.
func (m *move) checkSeeded(ctx context.Context, broker int32, p *partition, size int64) error {
	leader, err := m.Kafka.directory(ctx, p.leader, p) // retention may have shortened the log
	if err == nil && size < min(m.seedBytes, leader.size)/2 {
		return fmt.Errorf("%w; check kafka.auto_seed and `tierfs status` on broker %d", errCopied, broker)
	}
	return err
}

// checkAligned fails if a new replica has other boundaries than the leader.
func (m *move) checkAligned(ctx context.Context, broker int32, p *partition, follower *bucket.Manifest) error {
	leader, err := m.view.manifest(ctx, p.leader, p)
	if leader == nil {
		return err
	}
	if segments, _ := misaligned(leader, follower); len(segments) > 0 {
		return fmt.Errorf("%w; `tierfs status` on broker %d shows whether it was seeded", errMisaligned, broker)
	}
	return nil
}

// A condition reports whether a wait is over.
type condition func(*partition) (bool, error)

// await polls until a broker has done something. It fails if that broker stops, or the leader changes.
func (m *move) await(ctx context.Context, broker int32, what string, limit time.Duration, done condition) error {
	timedOut := fmt.Errorf("broker %d has not %s within %v", broker, what, limit)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, timedOut)
	defer cancel()
	return m.poll(ctx, func(p *partition) (bool, error) {
		if err := cmp.Or(checkRunning(p, broker), m.checkLeader(p)); err != nil {
			return false, err
		}
		return done(p)
	})
}

// poll calls done with the partition's state until that returns true or an error.
func (m *move) poll(ctx context.Context, done condition) error {
	for began := time.Now(); ; {
		p, err := m.observe(ctx)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if ok, err := done(p); ok || err != nil {
			return err
		}
		if !clock.Sleep(ctx, min(firstPoll+time.Since(began)/5, maxPoll)) {
			return context.Cause(ctx)
		}
	}
}
