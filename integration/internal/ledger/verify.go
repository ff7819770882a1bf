package ledger

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// ErrMismatch reports that a topic differs from its ledger.
var ErrMismatch = errors.New("the topic differs from the ledger")

// Offsets are the log start offsets, last stable offsets and high watermarks of a topic.
type Offsets struct{ Start, Stable, End map[int32]int64 }

// Offsets waits until every partition has a leader, and returns the topic's offsets.
func (l *Ledger) Offsets(ctx context.Context, t Target) (o Offsets, err error) {
	client, err := t.client()
	if err != nil {
		return o, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	var last error
	list := func(request func(context.Context, ...string) (kadm.ListedOffsets, error)) map[int32]int64 {
		listed, err := request(ctx, t.Topic)
		offsets := map[int32]int64{}
		listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
		if last = errors.Join(last, err, listed.Error()); last == nil && len(offsets) != int(l.partitions) {
			last = fmt.Errorf("%d partitions instead of %d", len(offsets), l.partitions)
		}
		return offsets
	}
	err = wait.Until(ctx, func() (bool, error) {
		last = nil
		o = Offsets{list(admin.ListStartOffsets), list(admin.ListCommittedOffsets), list(admin.ListEndOffsets)}
		return last == nil, nil
	})
	if err != nil {
		return o, fmt.Errorf("offsets of %s: %w", t.Topic, errors.Join(err, last))
	}
	return o, nil
}

// Verify reads the whole topic in both isolation levels, and compares it with the ledger. No
// producer may be running. Verify returns the number of committed records.
func (l *Ledger) Verify(ctx context.Context, t Target) (records int, err error) {
	l.Require()
	var o Offsets
	err = wait.Until(ctx, func() (_ bool, err error) { // markers are written after a commit has returned
		o, err = l.Offsets(ctx, t)
		return reflect.DeepEqual(o.Stable, o.End), err
	})
	if err != nil {
		return 0, fmt.Errorf("%s has an open transaction: %+v: %w", t.Topic, o, err)
	}
	for _, readCommitted := range []bool{false, true} {
		r := l.newReading(readCommitted)
		if err := errors.Join(r.read(ctx, t, o), r.complete(o)); err != nil {
			return 0, fmt.Errorf("%s, read_committed %t: %w", t.Topic, readCommitted, err)
		}
		records = len(r.seen)
	}
	return records, nil
}

// VerifyFirst reads the first n records of partition 0 once, and compares them with the ledger. It
// sends no request for offsets, and fails at the first error of a fetch. The topic must have neither
// transactions nor compaction.
func (l *Ledger) VerifyFirst(ctx context.Context, t Target, n int) error {
	r := l.newReading(false)
	err := r.read(ctx, t, Offsets{Start: map[int32]int64{0: 0}, End: map[int32]int64{0: int64(n)}})
	if err == nil && len(r.seen) < n {
		err = ErrMismatch
	}
	if err != nil {
		return fmt.Errorf("%s gave %d of %d records: %w", t.Topic, len(r.seen), n, err)
	}
	return nil
}

func (l *Ledger) newReading(readCommitted bool) *reading {
	return &reading{Ledger: l, readCommitted: readCommitted, seen: map[int]bool{}, newest: map[string]int64{}, markers: map[Position]bool{}}
}

// reading is one pass over a topic.
type reading struct {
	*Ledger
	readCommitted bool
	seen          map[int]bool      // by serial number
	newest        map[string]int64  // the last offset of each key
	markers       map[Position]bool // the commit and abort markers
}

func (r *reading) read(ctx context.Context, t Target, o Offsets) error {
	from := map[int32]kgo.Offset{}
	left := map[int32]bool{}
	for partition, start := range o.Start {
		if start < o.End[partition] {
			from[partition] = kgo.NewOffset().At(start)
			left[partition] = true
		}
	}
	if len(left) == 0 {
		return nil
	}
	isolation := kgo.ReadUncommitted()
	if r.readCommitted {
		isolation = kgo.ReadCommitted()
	}
	client, err := t.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.Topic: from}), kgo.FetchIsolationLevel(isolation),
		kgo.KeepControlRecords(), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout())
	defer cancel()
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("partitions %v are not read to their ends: %w", left, err)
		}
		for _, record := range fetches.Records() {
			if record.Offset+1 >= o.End[record.Partition] {
				delete(left, record.Partition)
			}
			if problem := r.compare(record); problem != "" {
				return fmt.Errorf("%w: partition %d, offset %d: the record %s", ErrMismatch, record.Partition, record.Offset, problem)
			}
		}
	}
	return nil
}

// compare returns what is wrong with a record, or "".
func (r *reading) compare(got *kgo.Record) string {
	if got.Attrs.IsControl() {
		r.markers[Position{got.Partition, got.Offset}] = true
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(got.Value) < 8 || binary.BigEndian.Uint64(got.Value) >= uint64(len(r.entries)) {
		return "was never sent"
	}
	serial := int(binary.BigEndian.Uint64(got.Value))
	e := r.entries[serial]
	again := r.seen[serial]
	r.seen[serial] = true
	r.newest[string(got.Key)] = got.Offset
	switch want := r.record(serial, e.timestamp); {
	case again:
		return "is a duplicate"
	case !bytes.Equal(got.Value, want.Value), !bytes.Equal(got.Key, want.Key), !reflect.DeepEqual(got.Headers, want.Headers):
		return "has other bytes than were sent"
	case got.Partition != want.Partition, !got.Timestamp.Equal(want.Timestamp):
		return fmt.Sprintf("was sent to partition %d with timestamp %v, and has %v", want.Partition, want.Timestamp, got.Timestamp)
	case e.offset >= 0 && e.offset != got.Offset:
		return fmt.Sprint("was acknowledged at offset ", e.offset)
	case r.readCommitted && e.outcome == aborted:
		return "was aborted"
	}
	return ""
}

// complete checks that the pass has seen every record that is neither deleted nor compacted.
func (r *reading) complete(o Offsets) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for serial, e := range r.entries {
		// The abort markers that attach appends take the offsets of records that were never stored.
		partition := int32(serial) % r.partitions
		expected := e.required || (e.present && !r.markers[Position{partition, e.offset}])
		if r.readCommitted {
			expected = e.required && e.outcome == committed
		}
		if !expected || r.seen[serial] || e.offset < o.Start[partition] {
			continue
		}
		if r.keys == 0 || r.newest[string(r.record(serial, e.timestamp).Key)] <= e.offset {
			return fmt.Errorf("%w: partition %d, offset %d: the record was acknowledged and is missing", ErrMismatch, partition, e.offset)
		}
	}
	return nil
}
