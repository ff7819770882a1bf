package realign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

const (
	// maxParallel is the number of partitions in a round.
	maxParallel = 8
	// restFactor times the duration of a seeding passes before the next round, or at most a minute. A
	// mount then uses at most half of the default kafka.auto_seed_timeout.
	restFactor = 12
)

// run is one call of [Run] that has the lease.
type run struct {
	Options
	cluster string
	lease   *lease
}

// Run finishes the work of interrupted commands, and then realigns the partitions of a new preview. It
// stops at the first failure, but continues after an unfinished partition that Kafka's state blocks.
// The report is nil if it has not reached the preview.
func Run(ctx context.Context, o Options) (*Report, error) {
	m, err := o.Kafka.describe(ctx, anyBroker, "")
	if err != nil {
		return nil, err
	}
	v, err := o.openView(ctx, m.cluster)
	if err != nil {
		return nil, err
	}
	r := &run{Options: o, cluster: m.cluster}
	r.lease, err = o.acquireLease(ctx, o.journal(r.cluster).LeasePrefix())
	if err != nil {
		return nil, err
	}
	var keeper sync.WaitGroup
	defer keeper.Wait()
	held, release := context.WithCancel(context.WithoutCancel(ctx)) // a rollback needs the lease too
	defer release()
	keeper.Go(func() { r.lease.keep(held) })

	intents, err := o.journal(r.cluster).Intents(ctx)
	if err != nil {
		return nil, err
	}
	var moves []*move
	for _, in := range intents {
		if o.Topics.Match(in.Topic) {
			moves = append(moves, &move{run: r, Diverged: &Diverged{RealignIntent: in}, view: v, unfinished: true})
		}
	}
	if err := inParallel(ctx, moves, (*move).tryResume); err != nil {
		return nil, err
	}
	var refused error
	unresolved := map[string]bool{}
	for _, m := range moves {
		refused = errors.Join(refused, m.refused)
		unresolved[m.Name()] = m.refused != nil
	}

	report, err := Preview(ctx, o)
	if err != nil {
		return nil, errors.Join(err, refused)
	}
	for _, d := range report.Partitions {
		if unresolved[d.Name()] {
			d.LeftOut = cmp.Or(d.LeftOut, "its earlier realignment has failed; check its replicas first")
		}
	}
	return report, errors.Join(r.execute(ctx, report), refused)
}

// tryResume keeps a [refusal] in the move, so that one partition does not block all others.
func (m *move) tryResume(ctx context.Context) error {
	err := m.resume(ctx)
	if _, refused := errors.AsType[refusal](err); !refused {
		return err
	}

	m.refused = m.rollBack(ctx)
	switch {
	case m.refused == nil: // the partition has its replicas again, and can start over
		m.report("%v", err)
	case !errors.Is(m.refused, errRejected): // that error already has the cause
		m.refused = errors.Join(fmt.Errorf("%s: %w", m.Name(), err), m.refused)
	}
	return nil
}

// execute realigns the partitions in rounds. The first round has only one, so that a cluster whose
// mounts do not seed copies only one replica.
func (r *run) execute(ctx context.Context, report *Report) error {
	waiting := slices.DeleteFunc(slices.Clone(report.Partitions), func(d *Diverged) bool { return d.LeftOut != "" })
	done, total := 0, len(waiting)
	var rested time.Time
	for limit := 1; len(waiting) > 0; {
		if !clock.Sleep(ctx, time.Until(rested)) {
			return context.Cause(ctx)
		}
		var moves []*move
		moves, waiting = r.nextRound(waiting, limit)
		err := inParallel(ctx, moves, (*move).realign)
		for _, m := range moves {
			if m.unfinished {
				report.Unfinished = append(report.Unfinished, m.RealignIntent)
			}
			if m.Realigned {
				done++
				limit = maxParallel
			}
			if m.rested.After(rested) {
				rested = m.rested
			}
		}
		if err != nil {
			return err
		}
		r.Step(fmt.Sprintf("%d of %d partitions are realigned", done, total))
	}
	return nil
}

// nextRound selects the first partitions for which no broker has to seed two replicas.
func (r *run) nextRound(waiting []*Diverged, limit int) (moves []*move, rest []*Diverged) {
	var busy []int32
	for _, d := range waiting {
		brokers := slices.Clone(d.Replace)
		if d.Spare != nil {
			brokers = append(brokers, *d.Spare)
		}
		if len(moves) == limit || len(without(brokers, busy...)) < len(brokers) {
			rest = append(rest, d)
			continue
		}
		busy = append(busy, brokers...)
		moves = append(moves, &move{run: r, Diverged: d, leader: d.Leader})
	}
	return moves, rest
}

// inParallel stops all moves at the first failure, and rolls back those that have not finished.
func inParallel(ctx context.Context, moves []*move, do func(*move, context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var all sync.WaitGroup
	rollbacks := make([]error, len(moves))
	for i, m := range moves {
		all.Go(func() {
			if err := do(m, ctx); err != nil {
				stop(fmt.Errorf("%s: %w", m.Name(), err))
				rollbacks[i] = m.rollBack(ctx)
			}
		})
	}
	all.Wait()
	return errors.Join(context.Cause(ctx), errors.Join(rollbacks...))
}
