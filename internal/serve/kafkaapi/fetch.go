package kafkaapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/logview"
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
	// prepareLinger is the same for small pieces. It is short, because every fetch waits that long if
	// the pieces of its partitions do not fit into the memory together.
	prepareLinger = 5 * time.Millisecond
	// locateLinger is the same for watermarks. It is long, because a partition without them gets an
	// error.
	locateLinger = time.Second
	// failureBackoff is the time after which a fetch repeats a failed read.
	failureBackoff = 500 * time.Millisecond
)

// fetcher is the state of one fetch.
type fetcher struct {
	*session
	maxBytes int64
	slots    []*slot // in the order of the request
}

// slot is one partition of a fetch.
type slot struct {
	requested
	request logview.Request
	limit   int64 // in bytes
	epoch   int32 // the leader epoch that the client knows
	result  *kmsg.FetchResponseTopicPartition
	attempt
}

// requested names a partition. Its topic has an id from version 13 on, and a name before.
type requested struct {
	topic   string
	topicID [16]byte
	number  int32
}

// attempt is what one attempt to read a partition has found.
type attempt struct {
	partition *follow.Partition
	view      *logview.View     // nil unless the watermarks are known
	stable    uint64            // the last stable offset
	prepared  *logview.Prepared // nil unless the view has something to read
	batches   logview.Batches
	refusal   *kerr.Error
	failed    bool // the store was unavailable, or a loss has to be confirmed
}

func (s *slot) hasRecords() bool { return len(s.batches.Data) > 0 }

// isStalled reports whether a slot has neither records nor an error, and is not known to be at the
// end.
func (s *slot) isStalled() bool {
	switch {
	case s.hasRecords() || s.refusal != nil:
		return false
	case s.view == nil || s.failed:
		return true
	case s.request.Committed:
		return s.request.Offset < s.stable
	}
	return s.request.Offset < s.view.End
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
	hasRecords := slices.ContainsFunc(f.slots, (*slot).hasRecords)
	for _, one := range f.slots {
		// A broker leaves a partition empty below its end only if others have filled the response, and
		// some clients skip an offset otherwise. This is the one error that all of them retry silently.
		mayBeEmpty := hasRecords && one.view != nil
		if one.isStalled() && !mayBeEmpty {
			one.refusal = kerr.NotLeaderForPartition
		}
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
		if s.hasRecords() {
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
	seen := map[requested]bool{}
	for _, t := range request.Topics {
		results := make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))
		response.Topics = append(response.Topics, kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: results})

		for i, p := range t.Partitions {
			result := &results[i]
			result.Default()
			result.Partition, result.RecordBatches = p.Partition, []byte{} // some clients refuse null
			result.HighWatermark, result.LastStableOffset, result.LogStartOffset = -1, -1, -1

			name := requested{t.Topic, t.TopicID, p.Partition}
			if seen[name] {
				result.ErrorCode = kerr.InvalidRequest.Code
				continue
			}
			seen[name] = true

			read := logview.Request{Offset: uint64(p.FetchOffset), Committed: request.IsolationLevel == readCommitted}
			limit := max(int64(p.PartitionMaxBytes), 1)
			f.slots = append(f.slots, &slot{requested: name, request: read, limit: limit, epoch: p.CurrentLeaderEpoch, result: result})
		}
	}
}

// await reads the partitions, and again after each change of the store, until one has records or an
// error on which the client must act, or until the time is over. A stalled partition extends that
// time.
func (f *fetcher) await(ctx context.Context, wait time.Duration) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, max(wait, storeTimeout))
	defer cancel()

	// An error about a gap does not go away, so it is reported no sooner than an empty response.
	isUrgent := func(s *slot) bool {
		return s.hasRecords() || (s.refusal != nil && s.refusal != kerr.InvalidRecord)
	}
	for {
		changed := f.Bucket.Changed()
		f.prepare(ctx)
		f.read(ctx)
		if slices.ContainsFunc(f.slots, isUrgent) {
			return
		}

		rest := wait - time.Since(began)
		isStalled := slices.ContainsFunc(f.slots, (*slot).isStalled)
		if isStalled {
			rest = failureBackoff
		}
		if rest <= 0 {
			return
		}

		select {
		case <-changed:
		case <-time.After(rest):
			if !isStalled {
				return
			}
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
	locating := newRace(ctx, locateLinger)
	defer locating.end()
	locating.run(f.slots, func(ctx context.Context, s *slot) (won bool) {
		f.locate(ctx, topics, s)
		return s.view != nil
	})

	var found []*slot
	for _, s := range f.slots {
		if s.view != nil {
			f.checkPosition(s)
		}
		if s.view != nil && s.refusal == nil {
			found = append(found, s)
		}
	}

	race := newRace(ctx, prepareLinger)
	defer race.end()
	race.run(found, func(ctx context.Context, s *slot) (won bool) {
		var err error
		s.prepared, err = s.view.Prepare(ctx, s.request)
		s.note(err)
		return s.prepared != nil
	})
}

// locate begins an attempt with the slot's partition and its watermarks.
func (f *fetcher) locate(ctx context.Context, topics *follow.Topics, s *slot) {
	t, unknown := f.requestedTopic(topics, s.topic, s.topicID)
	p, refusal := f.partition(t, s.number)
	s.attempt = attempt{partition: p, refusal: cmp.Or(unknown, refusal)}
	if s.refusal != nil {
		return
	}

	var err error
	s.view, err = p.LastView(ctx)
	if err != nil {
		return
	}
	s.refusal = checkEpoch(s.epoch, s.view.LeaderEpoch())
	if s.refusal != nil {
		return
	}

	s.stable, err = s.view.StableFor(ctx, s.request)
	if err != nil {
		s.note(err)
		s.view = nil
	}
}

// checkPosition refuses an offset that may belong to another log than the slot's.
func (f *fetcher) checkPosition(s *slot) {
	// Clients keep their offset when a topic is recreated. Kafka would refuse it because it is beyond
	// the end of the new topic, but this server would wait for it, and skip the records before it.
	before := cmp.Or(f.fetched[nameOf(s.partition)], f.reader.fetchedTopic(s.partition))
	f.fetched[nameOf(s.partition)] = s.partition.TopicID
	isRecreated := before != s.partition.TopicID && s.request.Offset != s.view.Start
	isNegative := s.refusal == nil && int64(s.request.Offset) < 0

	if isRecreated {
		f.reader.noteFetch(s.partition, 0) // so that the client's next connection is not refused too
	}
	if isRecreated || isNegative {
		s.refusal = kerr.OffsetOutOfRange
	}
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
	first := slices.IndexFunc(waiting, func(s *slot) bool { return s.hasRecords() || s.batches.Needs > 0 })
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
			return s.hasRecords()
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

// complete writes the outcome of a slot into the response. With an error, the offsets remain -1.
func (f *fetcher) complete(s *slot) {
	s.result.ErrorCode = code(s.refusal)
	if s.refusal != nil {
		return
	}
	f.reader.noteFetch(s.partition, int64(max(s.request.Offset, s.batches.Next)))

	s.result.HighWatermark, s.result.LogStartOffset = int64(s.view.End), int64(s.view.Start)
	s.result.LastStableOffset = int64(s.stable)
	if s.request.Committed {
		s.result.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	if !s.hasRecords() {
		return
	}

	s.result.RecordBatches = s.batches.Data
	s.result.LastStableOffset = int64(max(s.stable, s.view.KnownStable())) // the read may have raised it
	for _, t := range s.batches.Aborted {
		aborted := kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: t.ProducerID, FirstOffset: int64(t.FirstOffset)}
		s.result.AbortedTransactions = append(s.result.AbortedTransactions, aborted)
	}
	f.Served(s.partition.Topic, len(s.batches.Data))
}
