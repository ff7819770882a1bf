package kafkaserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/archive/follow"
	"github.com/tierfs/tierfs/internal/archive/logview"
)

const (
	// maxFetchSize is the size of the batches in a response, unless a single batch is larger. Under a
	// shortage of memory it shrinks down to minFetchSize.
	maxFetchSize = 16 << 20
	minFetchSize = 256 << 10
	// maxFetchWait bounds the time for which a client can ask to wait for new records.
	maxFetchWait = 30 * time.Second
	// linger is how long a response that has records waits for its slower partitions. Their downloads
	// continue for the next fetch.
	linger = 50 * time.Millisecond
	// prepareLinger is the same for logs and pieces. It is short, because every fetch waits that long if
	// the pieces of its partitions do not fit into the memory together.
	prepareLinger = 5 * time.Millisecond
	// failureBackoff keeps a client that does not wait from repeating a failed read at once.
	failureBackoff = 100 * time.Millisecond
)

// fetcher is the state of one fetch.
type fetcher struct {
	*session
	maxBytes int64
	slots    []*slot // in the order of the request
}

// slot is one partition of a fetch.
type slot struct {
	name    partitionName
	request logview.Request
	limit   int64 // in bytes
	epoch   int32 // the leader epoch that the client knows
	result  *kmsg.FetchResponseTopicPartition
	attempt
}

// attempt is what one attempt to read a partition has found.
type attempt struct {
	partition *follow.Partition
	view      *logview.View
	prepared  *logview.Prepared // nil unless the view has something to read
	batches   logview.Batches
	refusal   *kerr.Error
	failed    bool // the store was unavailable, or a loss has to be confirmed
}

// fetch returns records as soon as there are any. It does not wait for the request's minimum of bytes,
// because new records arrive only once in a poll interval. It creates no fetch session.
func (s *session) fetch(ctx context.Context, request *kmsg.FetchRequest) (kmsg.Response, error) {
	response := request.ResponseKind().(*kmsg.FetchResponse)
	if request.SessionID != 0 && request.SessionEpoch > 0 {
		response.ErrorCode = kerr.FetchSessionIDNotFound.Code
		return response, nil
	}

	f := &fetcher{session: s, maxBytes: min(max(int64(request.MaxBytes), 1), maxFetchSize)}
	f.addSlots(request, response)
	f.await(ctx, min(time.Duration(request.MaxWaitMillis)*time.Millisecond, maxFetchWait))
	for _, one := range f.slots {
		f.complete(one)
	}

	s.call.Sent = f.releaser()
	return response, nil
}

// releaser returns a function that releases the batches of all slots. It does not refer to the slots,
// whose logs a client that reads slowly would keep in memory.
func (f *fetcher) releaser() func() {
	var all []logview.Batches
	for _, s := range f.slots {
		if len(s.batches.Data) > 0 {
			all = append(all, s.batches)
		}
	}

	return func() {
		for _, batches := range all {
			batches.Release()
		}
	}
}

func (f *fetcher) addSlots(request *kmsg.FetchRequest, response *kmsg.FetchResponse) {
	seen := map[partitionName]bool{}
	for _, t := range request.Topics {
		results := make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))
		response.Topics = append(response.Topics, kmsg.FetchResponseTopic{Topic: t.Topic, Partitions: results})

		for i, p := range t.Partitions {
			result := &results[i]
			result.Default()
			result.Partition, result.RecordBatches = p.Partition, []byte{} // some clients refuse null
			result.HighWatermark, result.LastStableOffset, result.LogStartOffset = -1, -1, -1

			name := partitionName{t.Topic, p.Partition}
			if seen[name] {
				result.ErrorCode = kerr.InvalidRequest.Code
				continue
			}
			seen[name] = true

			read := logview.Request{Offset: uint64(p.FetchOffset), Committed: request.IsolationLevel == readCommitted}
			limit := max(int64(p.PartitionMaxBytes), 1)
			f.slots = append(f.slots, &slot{name: name, request: read, limit: limit, epoch: p.CurrentLeaderEpoch, result: result})
		}
	}
}

// await reads the partitions, and again after each change of the store, until one has records or an
// error on which the client must act, or until the time is over.
func (f *fetcher) await(ctx context.Context, wait time.Duration) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, max(wait, storeTimeout))
	defer cancel()

	// An error about a gap does not go away, so it is reported no sooner than an empty response.
	isUrgent := func(s *slot) bool {
		return len(s.batches.Data) > 0 || (s.refusal != nil && s.refusal != kerr.InvalidRecord)
	}
	for {
		changed := f.Bucket.Changed()
		f.prepare(ctx)
		f.read(ctx)
		if slices.ContainsFunc(f.slots, isUrgent) {
			return
		}

		rest := wait - time.Since(began)
		if slices.ContainsFunc(f.slots, func(s *slot) bool { return s.failed }) {
			rest, changed = max(rest, failureBackoff), nil
		}
		if rest <= 0 {
			return
		}
		select {
		case <-changed:
		case <-time.After(rest):
			return
		case <-ctx.Done():
			return
		}
	}
}

// prepare gives each slot its view and its read, or its refusal, unless the store is too slow.
//
// The response has no memory yet. A slot may wait here until other clients have consumed their pieces,
// for which they need that memory.
func (f *fetcher) prepare(ctx context.Context) {
	topics := f.topics(ctx)
	var found []*slot
	for _, s := range f.slots {
		s.attempt = attempt{}
		s.partition, s.refusal = f.partition(topics, s.name)
		if s.refusal == nil {
			found = append(found, s)
		}
	}

	race := newRace(ctx, prepareLinger)
	defer race.end()
	race.run(found, func(ctx context.Context, s *slot) (won bool) {
		s.prepare(ctx)
		return s.prepared != nil
	})

	for _, s := range found {
		if s.view != nil {
			s.refusal = cmp.Or(f.checkPosition(s), s.refusal)
		}
	}
}

func (s *slot) prepare(ctx context.Context) {
	var err error
	s.view, err = s.partition.View(ctx)
	if err != nil {
		s.failed = true
		return
	}

	s.refusal = checkEpoch(s.epoch, s.view.LeaderEpoch())
	if s.refusal != nil {
		return
	}

	s.prepared, err = s.view.Prepare(ctx, s.request)
	s.note(err)
}

// checkPosition refuses an offset that may belong to another log than the slot's.
func (f *fetcher) checkPosition(s *slot) *kerr.Error {
	// Requests name a topic without its id. Kafka would refuse the old offset because it is beyond the
	// end of the new topic, but this server would wait for it, and skip the records before it.
	before, known := f.fetched[s.name]
	f.fetched[s.name] = s.partition.TopicID
	isRecreated := known && before != s.partition.TopicID && s.request.Offset != s.view.Start

	if isRecreated || int64(s.request.Offset) < 0 {
		return kerr.OffsetOutOfRange
	}
	return nil
}

// read reads the prepared slots, as far as the memory allows.
func (f *fetcher) read(ctx context.Context) {
	var waiting []*slot
	var wanted int64
	for _, s := range f.slots {
		if s.prepared != nil && s.refusal == nil {
			waiting = append(waiting, s)
			wanted = min(wanted+s.limit, f.maxBytes)
		}
	}
	if len(waiting) == 0 {
		return
	}

	size, err := f.call.Reserve(ctx, min(wanted, minFetchSize), wanted)
	if err != nil {
		return
	}
	used := readWithin(ctx, waiting, size)

	// As in Kafka, the first partition with records gets its batch however large it is. Clients change
	// the order of their partitions, so each has its turn.
	first := slices.IndexFunc(waiting, func(s *slot) bool { return len(s.batches.Data) > 0 || s.batches.Needs > 0 })
	if first >= 0 && waiting[first].batches.Needs > 0 {
		used = f.readAlone(ctx, waiting, waiting[first])
	}
	f.call.Keep(used)
}

// readAlone replaces the batches of all slots by the large batch of one, and returns its size.
func (f *fetcher) readAlone(ctx context.Context, all []*slot, large *slot) int64 {
	size := large.batches.Needs
	for _, s := range all {
		s.batches = logview.Batches{}
	}

	if _, err := f.call.Reserve(ctx, size, size); err != nil {
		return 0
	}
	large.read(ctx, size)
	return int64(len(large.batches.Data))
}

// readWithin reads slots in parallel, and returns the size of their batches, which is at most size. Each
// round has as many slots as the remaining bytes cover. The next one gets what these have left unused.
func readWithin(ctx context.Context, waiting []*slot, size int64) (used int64) {
	race := newRace(ctx, linger)
	defer race.end()

	limit := func(s *slot) int64 { return min(s.limit, size) }
	for len(waiting) > 0 && race.ctx.Err() == nil {
		n := 0
		for free := size - used; n < len(waiting) && limit(waiting[n]) <= free; n++ {
			free -= limit(waiting[n])
		}
		if n == 0 {
			break
		}

		race.run(waiting[:n], func(ctx context.Context, s *slot) (won bool) {
			s.read(ctx, limit(s))
			return len(s.batches.Data) > 0
		})
		for _, s := range waiting[:n] {
			used += int64(len(s.batches.Data))
		}
		waiting = waiting[n:]
	}
	return used
}

// read sets the slot's batches, or notes why there are none.
func (s *slot) read(ctx context.Context, limit int64) {
	var err error
	s.batches, err = s.prepared.Read(ctx, limit)
	s.note(err)
}

// note decides what the client learns of an error of the slot's view, which may be nil.
func (s *slot) note(err error) {
	switch {
	case err == nil:
	case errors.Is(err, logview.ErrBelowStart):
		s.refusal = kerr.OffsetOutOfRange
	case s.partition.Confirm(s.view, err):
		s.refusal = kerr.InvalidRecord
	default:
		s.failed = true
	}
}

// complete writes the outcome of a slot into the response. An offset that is not known remains -1.
func (f *fetcher) complete(s *slot) {
	s.result.ErrorCode = code(s.refusal)
	if s.view == nil {
		return
	}

	s.result.HighWatermark, s.result.LogStartOffset = int64(s.view.End), int64(s.view.Start)
	if stable, known := s.view.KnownStable(); known {
		s.result.LastStableOffset = int64(stable)
	}
	if len(s.batches.Data) == 0 {
		return
	}

	s.result.RecordBatches = s.batches.Data
	for _, t := range s.batches.Aborted {
		aborted := kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: t.ProducerID, FirstOffset: int64(t.FirstOffset)}
		s.result.AbortedTransactions = append(s.result.AbortedTransactions, aborted)
	}
	f.Served(s.name.topic, len(s.batches.Data))
}
