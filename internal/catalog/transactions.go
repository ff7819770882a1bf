package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
)

// Transactions finds the transactions that are open in a Kafka log. It remembers the results of the
// segments that it has replayed.
type Transactions struct {
	r    *Reader
	seen atomic.Bool // a snapshot or a replay has shown a transaction

	replaying sync.Mutex                     // held while segments are replayed; taken before r.mu
	openAt    map[uint64][]kafka.Transaction // what replays have found, by offset
}

// OpenBefore returns the transactions that are open where segment i begins, or at Next for
// i = len(Segments). It reads all segments since the last producer snapshot, and fails with
// ErrUnusable if one of them cannot be read.
func (ts *Transactions) OpenBefore(ctx context.Context, i int) ([]kafka.Transaction, error) {
	ts.replaying.Lock()
	defer ts.replaying.Unlock()
	return ts.openBefore(ctx, i, len(ts.r.Segments))
}

func (ts *Transactions) replay(ctx context.Context, s *Segment, open []kafka.Transaction) (indexes kafka.Indexes, err error) {
	err = ts.r.Read(ctx, s, func(r io.Reader) (err error) {
		indexes, err = kafka.Replay(r, s.Start, open)
		return err
	})
	if indexes.Transactional {
		ts.seen.Store(true)
	}
	return indexes, err
}

// openBefore returns the transactions that are open where segment i begins, or at the end of the
// log for i = len(Segments). It replays the segments since the last producer snapshot, but no
// more than limit of them, unless the snapshot was lost with a damaged sidecar object. The caller
// holds ts.replaying.
func (ts *Transactions) openBefore(ctx context.Context, i, limit int) (open []kafka.Transaction, err error) {
	from := i
	for ; ; from-- {
		var known bool
		open, known, err = ts.openFromSnapshot(ctx, from)
		damaged := errors.Is(err, errSidecar)
		if err != nil && !damaged {
			return nil, err
		}
		// A segment that did not verify at its upload is usable, but cannot be replayed.
		atLimit := i-from >= limit && !damaged
		if known || from == 0 || atLimit || !ts.r.Segments[from-1].Copies[0].verified() {
			break
		}
	}
	for _, s := range ts.r.Segments[from:i] {
		indexes, err := ts.replay(ctx, s, open)
		if err != nil {
			return nil, err
		}
		open = indexes.Open
		if limit == len(ts.r.Segments) {
			if ts.openAt == nil {
				ts.openAt = map[uint64][]kafka.Transaction{}
			}
			ts.openAt[s.End+1] = open
		}
	}
	return open, nil
}

// openFromSnapshot is openBefore without a replay. known is false if there is no usable snapshot. It
// fails with errSidecar if the snapshot's sidecar is damaged.
func (ts *Transactions) openFromSnapshot(ctx context.Context, i int) (open []kafka.Transaction, known bool, err error) {
	offset := ts.r.Next
	if i < len(ts.r.Segments) {
		offset = ts.r.Segments[i].Start
	}
	if open, known = ts.openAt[offset]; known {
		return open, true, nil
	}
	// The log has no findings beyond its limit, so a gap may precede such a snapshot. A snapshot at the
	// limit does not show a transaction whose marker is in a gap before it.
	followsGap := i > 0 && !ts.r.Compacted && ts.r.Segments[i-1].End+1 < offset
	if ts.r.Limit > 0 && (offset > ts.r.Limit || (offset == ts.r.Limit && followsGap)) {
		return nil, false, nil
	}
	// A manifest that ends where the log begins may be of a diverged replica, because Kafka has trimmed
	// the leader epochs that would show it.
	snapshot := ts.r.kafka.snapshots.at[offset]
	if i < len(ts.r.Segments) && (snapshot == nil || i == 0) {
		return ts.openAtStart(ctx, ts.r.Segments[i])
	}
	open, err = ts.openIn(snapshot)
	return open, err == nil, nil
}

// openAtStart returns the transactions that are open at the base offset of a segment, with their
// served producer ids. known is false if the uploaded producer snapshot is missing or invalid. It
// fails like [copyReader.storedSidecars].
func (ts *Transactions) openAtStart(ctx context.Context, s *Segment) (open []kafka.Transaction, known bool, err error) {
	files, c, err := ts.r.copies.uploadedSidecars(ctx, s)
	if err != nil {
		return nil, false, err
	}
	open, err = ts.openIn(files[bucket.SnapshotSuffix])
	for i := range open {
		open[i].ProducerID = c.Registration.Shift.ProducerID(open[i].ProducerID)
	}
	return open, err == nil, nil
}

// openIn returns the open transactions in a producer snapshot.
func (ts *Transactions) openIn(snapshot []byte) ([]kafka.Transaction, error) {
	if kafka.HasTransactionalProducers(snapshot) {
		ts.seen.Store(true)
	}
	return kafka.OpenTransactions(snapshot)
}

// InUse reports whether the log's segments are known to have transactions. The newest uploads may be in no manifest,
// so that only covers all segments before an offset after a call of [Transactions.OpenBefore] for it.
func (ts *Transactions) InUse() bool {
	return ts.seen.Load() || kafka.HasTransactionalProducers(ts.r.kafka.snapshots.at[ts.r.Next])
}

// maxReplayed is how many segments are read to find the open transactions. Kafka writes a producer
// snapshot at each roll, so one is enough unless snapshots were lost.
const maxReplayed = 4

// FindOpen adds a finding for each transaction that is open at the end of the log. If
// there is no producer snapshot at the end, it reads the segments since the last snapshot, unless a
// running replica will deliver the transactions' ends anyway. It fails with ErrUnusable if one of
// those segments cannot be read. A tail is always read.
func (ts *Transactions) FindOpen(ctx context.Context) error {
	if ts.r.Tail != nil {
		return ts.findOpenInTail(ctx)
	}
	if len(ts.r.Segments) == 0 {
		return nil
	}
	limit := maxReplayed
	if len(ts.r.Running) > 0 {
		limit = 0
	}
	ts.replaying.Lock()
	defer ts.replaying.Unlock()
	open, err := ts.openBefore(ctx, len(ts.r.Segments), limit)
	if err != nil {
		return err
	}
	return ts.ReportOpen(ctx, open)
}

// findOpenInTail is [Transactions.FindOpen] for a log with a tail.
func (ts *Transactions) findOpenInTail(ctx context.Context) error {
	open, err := ts.OpenBefore(ctx, len(ts.r.Segments))
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	var reading sync.WaitGroup
	defer reading.Wait()
	defer r.Close() // ends ReadTail after a failure
	reading.Go(func() { w.CloseWithError(ts.r.ReadTail(ctx, w)) })
	open, err = kafka.OpenAfter(r, open)
	if err != nil {
		return err
	}
	return ts.ReportOpen(ctx, open)
}

// ReportOpen adds the findings for the transactions that are open at the end of the log. It replaces
// [Transactions.FindOpen] for a caller that has read the tail itself.
func (ts *Transactions) ReportOpen(ctx context.Context, open []kafka.Transaction) error {
	advice := "No running replica has the end of the transaction, so read_committed " +
		"consumers will block there indefinitely. After the broker has started, run"
	if len(ts.r.Running) > 0 {
		advice = "A replica with a recent heartbeat supplies the end of the transaction if it has survived. Only if read_committed consumers block there, run"
	}
	topic := TopicOf(ts.r.Name)
	for _, t := range open {
		remedy := fmt.Sprintf("%s `kafka-transactions.sh --bootstrap-server HOST:PORT abort --topic %s --partition %s --start-offset %d`",
			advice, topic, ts.r.Name[len(topic)+1:], t.FirstOffset)
		committed, err := ts.Committed(ctx, t, ts.r.End())
		if err != nil {
			return err
		}
		uncertain, err := ts.MayBeCleaned(ctx, t.FirstOffset)
		if err != nil {
			return err
		}
		if uncertain {
			remedy += ". If the log cleaner has already removed the previous values of its keys, an abort deletes those keys"
		}
		if committed {
			remedy = "It was committed, and the log cleaner has removed the previous values of its keys, so an abort would delete those keys. " +
				"If no replica supplies its commit marker, read_committed consumers block there; `tierfs attach --rename` makes a copy of the topic that has the marker"
		}
		ts.r.add(OpenTransaction, t.FirstOffset, ts.r.End()-1, "the log ends inside a transaction of producer %d that began at offset %d. %s", t.ProducerID, t.FirstOffset, remedy)
	}
	return nil
}

// rebuildIndexes computes the index files of segment i from its records.
func (ts *Transactions) rebuildIndexes(ctx context.Context, i int) (kafka.Indexes, error) {
	ts.replaying.Lock()
	defer ts.replaying.Unlock()

	s := ts.r.Segments[i]
	indexes, err := ts.replay(ctx, s, nil)
	if err != nil || indexes.AbortMarkers == 0 {
		return indexes, err
	}

	// An aborted transaction may have begun in an earlier segment.
	open, err := ts.openBefore(ctx, i, len(ts.r.Segments))
	if err != nil || len(open) == 0 {
		return indexes, err
	}
	return ts.replay(ctx, s, open)
}
