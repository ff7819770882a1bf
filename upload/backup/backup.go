// Package backup continuously uploads the tails of a volume's Kafka partitions: the committed
// records that are in no uploaded segment yet. Package tail defines what is stored, and
// docs/backup.md describes the guarantees.
//
// In each round the backup compares its index with the local logs, reads the indexes of the other
// replicas or their summaries (summary.go), uploads what none of them has in packs, and then stores
// its index.
//
// A round has one pack, or several in parallel if one connection would take too long (sizing.go).
// After that it merges small pieces into a further pack, which the next round's index refers to.
//
// The store never has an index that refers to a missing pack: a pack is stored before the first
// index that has it, and deleted a grace period after an index without it was stored. Only a full
// store is an exception; see [round.freeSpace]. The backup keeps no state on the local disk other than a
// flag and its age, and resumes from the stored index.
package backup

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/metrics/status"
)

// Options configure the backup of one volume.
type Options struct {
	Volume Volume
	// Store must verify each PUT, apply the bandwidth limit, and have deadlines.
	Store       *bucket.Bucket
	Interval    time.Duration
	KeepDeleted time.Duration
	// History returns how long the pieces stay whose records Kafka has removed from a topic. It may be nil.
	History func(topic string) time.Duration
	// Unsaved receives when Kafka has removed records that may be in no store. The next round then
	// begins early, because the broker soon deletes their files. It may be nil.
	Unsaved <-chan struct{}
	// Points is nil without a connection to Kafka. The rounds are then simply an interval apart.
	Points *Points
	// Deletions is nil without a connection to Kafka. A deleted topic then gets no last round.
	Deletions *Deletions
	// Backlog keeps the age across restarts. It may be nil.
	Backlog *backing.BacklogFile
	// Disabled makes the backup delete the tails that an earlier mount has stored. It first gives the
	// other replicas the time to upload those records.
	Disabled bool
	// Grace, unless it is nil, postpones that deletion.
	Grace *Grace
	// Concurrency returns the maximum number of packs in flight, which must be positive. nil means 16.
	Concurrency func() int
	// MaxPack is the size in bytes at which a pack of new records is full, however fast the store is.
	// 0 means 1 GiB. Up to 1 MiB, the packs do not depend on measured rates.
	MaxPack int64
	// MinRound is the number of bytes that a round may upload, however slow the store is. It also
	// limits the merges of a round. 0 means 1 GiB.
	MinRound int64
	// MinSavings is the number of bytes that a summary must save all peers together, to be worth its
	// PUT. 0 means [DefaultMinSavings].
	MinSavings int64
	Now        func() time.Time // nil means time.Now
	// Clock dates the index and the removals, and decides when those expire. If it is nil, Now does.
	Clock *clock.Clock
	Log   *slog.Logger // may be nil
}

// DefaultMinSavings is the default of [Options.MinSavings].
const DefaultMinSavings = 512 << 10

// Backup is the backup of one volume. Status and Flow may be called at any time, and all other
// methods only one after another.
type Backup struct {
	opt         Options
	progress    progress
	meter       meter
	state       *state // nil until the stored index has been read
	mergeBudget int64  // bytes that the merges of one round may upload
	rates       rates  // see sizing.go
	flagged     bool   // Volume.SetHasTails(true) has succeeded

	lastRounds *lastRounds

	gone    map[replicaKey]bool // the logs whose directories the latest round has missed
	damaged []string            // the partitions that [round.reportDamage] has reported

	reading sync.Mutex // held by readList, so that an older list never follows a newer one

	mu     sync.Mutex // guards status
	status Status
}

// Status describes a backup after its last round.
type Status struct {
	// Age is the time since the backup saw the oldest committed record that it does not know to be in
	// the store. It is 0 if there is no such record. Oldest is that record's partition. If Oldest is
	// empty, Age is the time since the backup could last read Kafka's list of partitions.
	Age    time.Duration
	Oldest string
	// Err is why the last round failed or left out a partition, or nil.
	Err          error
	FailingSince time.Time // since when every round has had an error other than [ErrWaiting], or zero
	LastRound    time.Time // when the last round stored all that it had read; zero if none has
	Packs        int       // in the volume's index
	Bytes        int64     // their total size
	StoredBytes  int64     // Bytes, and the packs that no index has yet or any longer
	HistoryBytes int64     // the size of the pieces that only the history keeps
	KeptUntil    time.Time // the end of the [Grace], or zero
	Deleted      bool      // the backup is disabled, and has deleted all tails
}

// New returns a backup. Nothing happens until Run or Round is called.
func New(o Options) *Backup {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Concurrency == nil {
		o.Concurrency = func() int { return 16 }
	}
	o.MaxPack = cmp.Or(o.MaxPack, 1<<30)
	o.MinRound = cmp.Or(o.MinRound, 1<<30)
	o.MinSavings = cmp.Or(o.MinSavings, DefaultMinSavings)
	b := &Backup{opt: o, mergeBudget: o.MinRound, progress: progress{logs: map[string]*marks{}, listed: o.Now()}}
	b.lastRounds = newLastRounds()
	if o.Backlog != nil && !o.Disabled {
		b.progress.inherited = o.Backlog.Read()
	}
	return b
}

// Status returns the current status. Its age continues to grow while a round hangs.
func (b *Backup) Status() Status {
	b.mu.Lock()
	s := b.status
	b.mu.Unlock()
	if b.opt.Disabled {
		return s
	}

	var cause error
	s.Age, s.Oldest, cause = b.progress.lag(b.opt.Now())
	s.Err = cmp.Or(s.Err, cause)
	return s
}

// Round runs one round. It may leave a part of a large backlog to the next one. An error
// that concerns one partition does not stop the backup of the others.
func (b *Backup) Round(ctx context.Context) error {
	b.findDeletions(ctx)
	return b.run(ctx, &round{merge: true})
}

// Finish runs the last rounds after the unmount. It uploads all missing records, whichever replica
// is responsible for them, and tells the other replicas not to wait for this one.
func (b *Backup) Finish(ctx context.Context) error {
	for {
		r := &round{last: true}
		b.rates = rates{} // an unmount has little time, and small packs use more connections
		switch err := b.run(ctx, r); {
		case errors.Is(err, ErrNotKafka), errors.Is(err, ErrNotReady):
			return nil
		case !r.stored || !r.backlog:
			return err
		}
	}
}

// retryDelay is the maximum time until a round that could not begin is repeated.
const retryDelay = 10 * time.Second

// Run runs a round in every interval, until ctx ends or a disabled backup has deleted its tails.
func (b *Backup) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { b.watch(ctx) })
	if b.opt.Deletions != nil {
		watching.Go(func() { b.watchDeletions(ctx) })
	}
	var merged, began time.Time
	due := time.Now().Add(min(time.Second, b.opt.Interval)) // the mount claims the volume meanwhile
	for regular := false; ; {
		waited := b.await(ctx, due, began, regular)
		if ctx.Err() != nil {
			return
		}
		began = time.Now()
		r := &round{merge: began.Sub(merged) >= b.opt.Interval/2, due: b.nextDue(began, waited)}
		if r.merge {
			merged = began
		}
		_ = b.run(ctx, r) // logged, and shown in the status
		switch {
		case b.Status().Deleted:
			return
		case !r.stored && !r.owner: // it has read no segments, so it is cheap to repeat
			due, regular = time.Now().Add(min(retryDelay, b.opt.Interval)), false
		case r.stored && r.backlog:
			due, regular = time.Now(), false
		case len(b.lastRounds.list()) > 0 && time.Until(r.due) > retryDelay: // the broker soon deletes their files
			due, regular = time.Now().Add(retryDelay), false
		default:
			due, regular = r.due, true
		}
		if time.Until(due) > 0 || !r.stored {
			b.meter.setLimit(status.NoLimit)
		}
	}
}

func (b *Backup) watchInterval() time.Duration { return min(b.opt.Interval/4, 15*time.Second) }

// watch notes the high watermarks between rounds, and while a round waits for the store.
func (b *Backup) watch(ctx context.Context) {
	tick := time.NewTicker(b.watchInterval())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		b.readList()
		b.saveBacklog()
	}
}

// readList compares Kafka's current list of partitions with the backup's progress.
func (b *Backup) readList() {
	if b.opt.Disabled {
		return
	}

	b.reading.Lock()
	defer b.reading.Unlock()
	watermarks, err := b.opt.Volume.Watermarks()
	b.progress.observe(watermarks, err, b.opt.Now())
}

// saveBacklog lets the next daemon continue the age.
func (b *Backup) saveBacklog() {
	if b.opt.Backlog == nil {
		return
	}
	if err := b.opt.Backlog.Update(b.progress.oldest); err != nil {
		b.opt.Log.Debug("cannot save the backup's age; a restart would reset it", "err", err)
	}
}

// run runs a round, and records its result.
func (b *Backup) run(ctx context.Context, r *round) error {
	r.Backup = b
	b.readList()
	err := r.run(ctx)
	b.saveBacklog()
	if errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	problem := err
	if errors.Is(err, ErrNotReady) {
		problem = nil
	}
	b.mu.Lock()
	before := b.status.Err
	b.status.Err = problem
	b.status.FailingSince = cmp.Or(b.status.FailingSince, b.opt.Now())
	if problem == nil || errors.Is(problem, ErrWaiting) {
		b.status.FailingSince = time.Time{}
	}
	b.status.Deleted = b.status.Deleted || r.deleted
	if r.stored {
		b.status.KeptUntil = r.keptUntil
		b.status.LastRound = r.now
		b.status.Packs, b.status.Bytes = usage(b.state.stored)
		b.status.StoredBytes = b.state.packBytes()
		b.status.HistoryBytes = b.state.historyBytes()
	}
	b.mu.Unlock()
	switch {
	case errors.Is(problem, ErrWaiting):
	case problem != nil && (before == nil || errors.Is(before, ErrWaiting)):
		b.opt.Log.Warn("the backup is not up to date", "err", problem)
	case problem == nil && before != nil && !errors.Is(before, ErrWaiting):
		b.opt.Log.Info("the backup has recovered")
	}
	return err
}

// ErrWaiting reports that the volume must not write to the store now. The mount logs the reason.
var ErrWaiting = errors.New("the backup is on hold")

func usage(x *tail.Index) (packs int, bytes int64) {
	if x == nil {
		return 0, 0
	}
	for _, size := range x.Packs {
		bytes += size
	}
	return len(x.Packs), bytes
}
