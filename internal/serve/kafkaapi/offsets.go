package kafkaapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

// The values of a ListOffsets request that are not times.
const (
	latestOffset   = -1
	earliestOffset = -2
	newestRecord   = -3
	// These concern Kafka's own tiered storage. The responses are those for a topic without it.
	earliestLocalOffset   = -4
	latestTieredOffset    = -5
	earliestPendingOffset = -6
)

// lowestTimestamp returns the lowest of those values that a version of the request has.
func lowestTimestamp(version int16) int64 {
	switch {
	case version < 7:
		return earliestOffset
	case version < 8:
		return newestRecord
	case version < 9:
		return earliestLocalOffset
	case version < 11:
		return latestTieredOffset
	}
	return earliestPendingOffset
}

// readCommitted is the isolation level that excludes open and aborted transactions.
const readCommitted = 1

// question reads its answer from a view of a partition's log.
type question func(*follow.Partition, *logview.View) error

// lookups runs one question for each partition of a request.
type lookups struct {
	*session
	topics  *follow.Topics
	running tasks
}

func (s *session) newLookups(ctx context.Context) *lookups {
	l := &lookups{session: s, topics: s.topics(ctx)}
	l.running.setLimit(parallelPartitions)
	return l
}

// start calls ask with the log of a partition, in the background, and sets errorCode if that fails.
// epoch is the leader epoch that the client knows.
func (l *lookups) start(ctx context.Context, name partitionName, epoch int32, errorCode *int16, ask question) {
	p, refusal := l.partition(l.topic(l.topics, name.topic), name.number)
	if refusal != nil {
		*errorCode = refusal.Code
		return
	}
	l.running.start(func() { *errorCode = code(lookUp(ctx, p, epoch, ask)) })
}

func (l *lookups) wait() { l.running.wait() }

func lookUp(ctx context.Context, p *follow.Partition, epoch int32, ask question) *kerr.Error {
	// The second attempt has a log from after the failure.
	for range 2 {
		view, err := p.View(ctx)
		if err != nil {
			break
		}
		if refusal := checkEpoch(epoch, view.LeaderEpoch()); refusal != nil {
			return refusal
		}

		err = ask(p, view)
		if err == nil {
			return nil
		}
		if refusal, ok := err.(*kerr.Error); ok {
			return refusal
		}
		if p.Confirm(view, err) {
			return kerr.InvalidRecord
		}
	}
	return kerr.LeaderNotAvailable
}

func (s *session) listOffsets(ctx context.Context, request *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	// Kafka's tool lowers the offsets of a reset to the end, and a bounded job stops there.
	if asksForEnd(request) {
		limited, cancel := context.WithTimeout(ctx, storeTimeout/2)
		defer cancel()
		s.Bucket.Refresh(limited)
	}
	all := s.newLookups(ctx)

	response := request.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, t := range request.Topics {
		results := make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		response.Topics = append(response.Topics, kmsg.ListOffsetsResponseTopic{Topic: t.Topic, Partitions: results})

		for i, p := range t.Partitions {
			result := &results[i]
			*result = kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Timestamp: -1, Offset: -1, LeaderEpoch: -1}
			// In version 0, a time asks for the segments that a broker had last modified before it.
			isFileTime := request.Version == 0 && p.Timestamp >= 0
			if isFileTime || p.Timestamp < lowestTimestamp(request.Version) {
				result.ErrorCode = kerr.UnsupportedVersion.Code
				continue
			}

			all.start(ctx, partitionName{t.Topic, p.Partition}, p.CurrentLeaderEpoch, &result.ErrorCode, func(log *follow.Partition, view *logview.View) error {
				found, err := findOffset(ctx, view, p.Timestamp, request.IsolationLevel == readCommitted)
				// A bounded job takes "no such record" to mean that the log ends before its end time.
				if err == nil && found == nil && p.Timestamp >= 0 && log.MayHaveLater(ctx, view) {
					return kerr.LeaderNotAvailable
				}
				if err == nil && found != nil {
					result.Offset, result.Timestamp, result.LeaderEpoch = int64(found.Offset), found.Timestamp, view.EpochAt(found.Offset)
					result.OldStyleOffsets = []int64{result.Offset}
				}
				return err
			})
		}
	}
	all.wait()
	return response, nil
}

func asksForEnd(request *kmsg.ListOffsetsRequest) bool {
	for _, t := range request.Topics {
		for _, p := range t.Partitions {
			if p.Timestamp == latestOffset {
				return true
			}
		}
	}
	return false
}

// findOffset returns nil if the log has no record at or after a time.
func findOffset(ctx context.Context, view *logview.View, timestamp int64, committed bool) (*logview.Record, error) {
	switch {
	case timestamp >= 0:
		return view.FindTime(ctx, timestamp, committed)
	case timestamp == newestRecord:
		return view.FindNewest(ctx, committed)
	case timestamp == earliestOffset, timestamp == earliestLocalOffset:
		return &logview.Record{Offset: view.Start, Timestamp: -1}, nil
	case timestamp != latestOffset:
		return nil, nil
	case !committed:
		return &logview.Record{Offset: view.End, Timestamp: -1}, nil
	}
	stable, err := view.Stable(ctx)
	return &logview.Record{Offset: stable, Timestamp: -1}, err
}

// offsetForLeaderEpoch tells a client whether an election has replaced records that it has read.
func (s *session) offsetForLeaderEpoch(ctx context.Context, request *kmsg.OffsetForLeaderEpochRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	all := s.newLookups(ctx)

	response := request.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	for _, t := range request.Topics {
		results := make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(t.Partitions))
		response.Topics = append(response.Topics, kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic, Partitions: results})

		for i, p := range t.Partitions {
			result := &results[i]
			*result = kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, LeaderEpoch: -1, EndOffset: -1}
			all.start(ctx, partitionName{t.Topic, p.Partition}, p.CurrentLeaderEpoch, &result.ErrorCode, func(_ *follow.Partition, view *logview.View) error {
				if p.LeaderEpoch < 0 {
					return nil
				}
				// The client has this epoch from the cluster, and the store will have it soon.
				if current := view.LeaderEpoch(); current >= 0 && p.LeaderEpoch > current {
					return kerr.UnknownLeaderEpoch
				}
				epoch, end := view.EpochEnd(p.LeaderEpoch)
				result.LeaderEpoch, result.EndOffset = epoch, int64(end)
				return nil
			})
		}
	}
	all.wait()
	return response, nil
}
