package replicaseed

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/volume/disk"
)

// A brokerWait is the time for which the broker is blocked in one new directory. Seeder.mu is held
// throughout. The wait has these steps, and any error leaves the directory empty:
//
//  1. lookUp asks Kafka whether the replica has records to fetch.
//  2. preparationFor finds the directory's preparation, or starts a batch that has one.
//  3. await waits for that preparation, within the budget.
//  4. replace puts the prepared directory in the place of the empty one.
type brokerWait struct {
	*Seeder
	*newDir
	dir    disk.Dir
	began  time.Time
	budget *budget // from which the wait's duration is deducted
}

// run seeds the directory if its replica lags, and counts the outcome.
func (w *brokerWait) run(ctx context.Context) {
	defer w.account()

	a, fenced, err := w.lookUp(ctx)
	if err == nil && a.inSync { // the partition is new
		return
	}

	lags := err == nil
	if lags {
		err = w.seed(ctx, a, fenced)
	}

	if err != nil && ctx.Err() != nil {
		err = refuse(reasonRestart, "the broker ended while it waited")
	}
	if err != nil && !errors.Is(err, errNewPartition) {
		w.copied(w.Name, err)
	}
	w.catchUp.add(w.Name, lags)
}

// account records the duration of the wait.
func (w *brokerWait) account() {
	ended := time.Now()
	w.budget.spend(w.began, ended)
	w.opt.Metrics.Waited(ended.Sub(w.began))
}

// reserved returns the part of a budget that no single slow step may use. One large partition then
// does not prevent the use of those that are prepared meanwhile.
func (w *brokerWait) reserved() time.Duration { return w.opt.Timeout / 5 }

// seed replaces the directory with its preparation.
func (w *brokerWait) seed(ctx context.Context, a assignment, fenced bool) error {
	if fenced { // the broker serves no clients, so it may wait longer
		w.budget = &w.fenced
	}

	p, err := w.preparationFor(ctx, a.topicID)
	if err != nil {
		return err
	}
	defer p.cancel()
	defer func() { p.batch.used = time.Now() }()

	if p.batch.needed { // a partition is offline until this broker has started
		w.budget = &w.serving
	}
	err = w.await(ctx, p)
	if err != nil {
		return err
	}
	return w.replace(ctx, p)
}

// preparationFor returns the directory's preparation, which the caller must cancel.
func (w *brokerWait) preparationFor(ctx context.Context, topicID string) (*preparation, error) {
	p := w.take(topicID)
	if p != nil {
		return p, nil
	}

	err := w.startBatch(ctx)
	if err != nil {
		return nil, err
	}
	p = w.take(topicID)
	if p == nil {
		return nil, refuse(reasonKafka, "the partition has changed in Kafka meanwhile")
	}
	return p, nil
}

// take removes the directory's preparation from its batch. It returns nil if there is none with this
// topic id, and cancels any of an earlier topic.
func (w *brokerWait) take(topicID string) *preparation {
	for _, b := range w.batches {
		p := b.unused[w.Name]
		if p == nil {
			continue
		}

		delete(b.unused, w.Name)
		if p.topicID == topicID {
			return p
		}
		p.cancel()
	}
	return nil
}

// await lets a preparation overtake the others, and waits until it has ended.
func (w *brokerWait) await(ctx context.Context, p *preparation) error {
	close(p.awaited)

	reserved := w.reserved()
	othersFollow := slices.ContainsFunc(w.batches, func(b *batch) bool { return len(b.unused) > 0 })
	if !othersFollow { // only this directory has to be replaced
		reserved /= 4
	}
	select {
	case <-p.done:
	case <-ctx.Done():
	case <-time.After(time.Until(w.budget.deadline(w.began)) - reserved):
	}

	// A finished preparation wins if several cases were ready.
	select {
	case <-p.done:
		return nil
	default:
		return refuse(reasonTimeout, "its references and index files were not ready within kafka.auto_seed_timeout (%v per minute)", w.opt.Timeout)
	}
}

// replace installs a finished preparation, if that is still valid.
func (w *brokerWait) replace(ctx context.Context, p *preparation) error {
	err := cmp.Or(p.err, p.checkAge(), ctx.Err())
	if err != nil {
		return err
	}

	// The preparation may be minutes old, and `tierfs rehydrate --off` does not see it.
	tieringOff, err := w.tieringOff()
	if err != nil {
		return err
	}
	err = w.checkTiered(p, tieringOff(p.topic))
	if err != nil {
		return err
	}

	err = p.prepared.Replace(context.WithoutCancel(ctx), w.dir)
	if err != nil {
		return err
	}
	w.seeded(w.Name, p)
	return nil
}
