package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/clock"
)

// Kafka keeps the files of a removed replica for file.delete.delay.ms, a minute by default. If the topic was
// deleted, the backup uses that time for a last round. Kafka writes no checkpoint at a deletion, so the round
// takes the whole log. A replica that has only moved gets none, because its last records may be uncommitted,
// and the topic continues without them.

// Deletions lets a backup find the logs of deleted topics. Its functions are called beside the rounds.
type Deletions struct {
	// Logs returns the replicas that the broker has removed, and whose files it still has. Only Name,
	// Lineage, Compacted, Cleaned and Segments are valid.
	Logs func() []Log
	// C receives after the broker has removed a replica.
	C <-chan struct{}
	// Confirm asks Kafka which of the topics are deleted. The argument has their names by their ids.
	Confirm func(ctx context.Context, topics map[string]string) (ids []string, err error)
}

// deletionDelay is how long the backup waits for the broker to remove the topic's other partitions.
const deletionDelay = 500 * time.Millisecond

// lastRounds has the logs of the deleted topics.
type lastRounds struct {
	wake chan struct{} // capacity 1; receives when a log becomes pending

	mu      sync.Mutex
	pending map[replicaKey]*Log // Watermark is the end of the log
	done    map[replicaKey]bool // while the directory exists
}

func newLastRounds() *lastRounds {
	return &lastRounds{wake: make(chan struct{}, 1), pending: map[replicaKey]*Log{}, done: map[replicaKey]bool{}}
}

// unknown returns those of the existing logs that are neither pending nor done.
func (lr *lastRounds) unknown(logs []Log) []Log {
	lr.mu.Lock()
	defer lr.mu.Unlock()

	stillDone := map[replicaKey]bool{}
	for _, l := range logs {
		stillDone[l.key()] = lr.done[l.key()]
	}
	lr.done = stillDone

	return slices.DeleteFunc(logs, func(l Log) bool { return lr.done[l.key()] || lr.pending[l.key()] != nil })
}

func (lr *lastRounds) add(l *Log) {
	lr.mu.Lock()
	defer lr.mu.Unlock()
	lr.pending[l.key()] = l
}

// list returns the pending logs by name.
func (lr *lastRounds) list() []*Log {
	lr.mu.Lock()
	defer lr.mu.Unlock()
	return slices.SortedFunc(maps.Values(lr.pending), func(a, b *Log) int {
		return compareEntries(tail.Partition{Name: a.Name, TopicID: a.TopicID}, tail.Partition{Name: b.Name, TopicID: b.TopicID})
	})
}

func (lr *lastRounds) finish(l *Log) {
	lr.mu.Lock()
	defer lr.mu.Unlock()
	delete(lr.pending, l.key())
	lr.done[l.key()] = true
}

// watchDeletions looks for deleted topics until ctx ends. It does not use the store, so it learns the end of
// a log also during an outage, and a later index shows what is missing.
func (b *Backup) watchDeletions(ctx context.Context) {
	for attempts := 0; ; attempts++ {
		// The broker that responds may learn of a deletion later than this one.
		delay := b.watchInterval()
		if b.findDeletions(ctx) {
			delay = clock.Backoff(time.Second, delay, attempts)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		case <-b.opt.Deletions.C:
			clock.Sleep(ctx, deletionDelay)
			attempts = -1
		}
	}
}

// findDeletions makes the logs of the deleted topics pending. It reports whether a removed replica is left.
func (b *Backup) findDeletions(ctx context.Context) (unconfirmed bool) {
	if b.opt.Deletions == nil {
		return false
	}
	logs := b.lastRounds.unknown(b.opt.Deletions.Logs())
	if len(logs) == 0 {
		return false
	}

	topics := map[string]string{}
	for _, l := range logs {
		topics[l.TopicID] = l.topic()
	}
	deleted, err := b.opt.Deletions.Confirm(ctx, topics)
	if err != nil { // the cluster's watcher reports a connection that does not work
		b.opt.Log.Debug("cannot ask Kafka whether the topics of removed replicas were deleted", "err", err)
		return true
	}

	added := 0
	for _, l := range logs {
		if !slices.Contains(deleted, l.TopicID) {
			continue
		}

		l.Watermark, err = endOf(ctx, l.Segments[len(l.Segments)-1])
		l.Final = err == nil
		if err != nil {
			b.opt.Log.Warn("cannot read a deleted topic's log to its end; its last records may be missing from the backup",
				"partition", l.Name, "offset", l.Watermark, "err", err)
		}
		b.lastRounds.add(&l)
		added++
	}

	if added > 0 {
		select {
		case b.lastRounds.wake <- struct{}{}:
		default:
		}
	}
	return added < len(logs)
}

// endOf returns the offset after the last valid batch of a log's last segment, also with an error.
func endOf(ctx context.Context, last Segment) (uint64, error) {
	file, err := last.Open(ctx)
	if err != nil {
		return last.Base, err
	}
	defer file.Close() // read-only

	flushErr := file.Flush(ctx, true) // the broker no longer appends, so it does not wait
	reader := batchReader{file: file}
	reader.seek(last.Base, math.MaxInt64, cursor{})
	for {
		b, err := reader.peek()
		if errors.Is(err, io.EOF) {
			return reader.lowest, flushErr
		}
		if err != nil {
			return reader.lowest, errors.Join(err, flushErr)
		}
		reader.skip(b)
	}
}

// lastTask is the last round of one replica.
type lastTask struct {
	log  *Log
	rep  *replica
	gaps spans
	lost bool // the records in gaps can no longer be read
}

// planLastRounds gives each deleted log's end to its replica, and returns what is in no store. Every replica
// uploads its own, because there is no time to wait for the others.
func (r *round) planLastRounds() (tasks []*lastTask) {
	for _, l := range r.lastRounds.list() {
		rep := r.state.replicas[l.key()]
		if rep == nil { // the topic has existed for less than an interval
			rep = &replica{Partition: tail.Partition{Name: l.Name, TopicID: l.TopicID, Removed: r.latest}}
			r.state.replicas[l.key()] = rep
		}
		if rep.Removed.IsZero() { // the store lacks its final manifest
			continue
		}

		// The log may be behind its pieces after a crash, or have replaced them in an unclean election. The final
		// manifest has its leader epochs and its high watermark, so a reader knows what is missing.
		diverges := rep.Epochs.DivergesAt(l.Epochs)
		if n := len(rep.Pieces); n > 0 && rep.Pieces[n-1].Next > min(diverges, l.Watermark) {
			r.lastRounds.finish(l)
			continue
		}

		rep.storedBelow = min(max(rep.storedBelow, rep.Uploaded), diverges)
		rep.Epochs = l.Epochs
		rep.Watermark = max(rep.Watermark, l.Watermark)
		rep.Final = l.Final

		t := &lastTask{log: l, rep: rep, gaps: r.missingAtEnd(rep, l)}
		t.lost = len(t.gaps) > 0 && t.gaps[0].from < l.Cleaned // see [Log.Cleaned]
		tasks = append(tasks, t)
	}
	return tasks
}

// missingAtEnd returns the offsets of a deleted log that are in no store.
func (r *round) missingAtEnd(rep *replica, l *Log) spans {
	first := max(rep.storedBelow, rep.Start, l.Segments[0].Base)
	stored := slices.Concat(l.uploaded(), r.state.peers.coverage(rep), spansOf(rep.Pieces))
	return stored.joined().gaps(span{first, max(first, l.Watermark)})
}

// readLast adds the last records of deleted topics to a packer, until it is full.
func (r *round) readLast(ctx context.Context, p *packer, tasks []*lastTask) error {
	for _, t := range tasks {
		for _, gap := range t.gaps {
			if t.lost || p.full() {
				break
			}

			s, err := p.readLog(ctx, t.rep, t.log, gap)
			p.keep(s)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case errors.Is(err, fs.ErrNotExist):
				t.lost = true
			case err != nil:
				r.fail(t.log, err)
			}
		}
	}
	return nil
}

// finishLastRounds is called once the store has the index with the tasks' pieces.
func (r *round) finishLastRounds(tasks []*lastTask) {
	for _, t := range tasks {
		gaps := r.missingAtEnd(t.rep, t.log)
		if len(gaps) > 0 && !t.lost {
			continue
		}

		r.lastRounds.finish(t.log)
		for _, gap := range gaps {
			r.opt.Log.Warn("the last records of a deleted topic could not be backed up; they are lost unless another replica has uploaded them",
				"partition", t.log.Name, "from", gap.from, "to", gap.next-1)
		}
	}
}
