package kafkaapi

import (
	"cmp"
	"context"
	"errors"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/groups"
)

const (
	// maxMetadata is the default of Kafka's offset.metadata.max.bytes.
	maxMetadata = 4096
	// commitStoreTimeout is how long a commit waits for the newest topics. The member's heartbeats wait
	// behind it.
	commitStoreTimeout = time.Second
)

// offsetCommit responds when the offsets are durable. It accepts offsets beyond the end of a log.
func (s *session) offsetCommit(ctx context.Context, request *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, commitStoreTimeout)
	defer cancel()
	topics := s.topics(ctx)

	response := request.ResponseKind().(*kmsg.OffsetCommitResponse)
	saved, offsets := s.savedOffsets(request.Group), groups.Offsets{}
	first := map[*follow.Partition]int64{} // the offsets of partitions in which the group had none
	var existing []*kmsg.OffsetCommitResponseTopicPartition
	for _, t := range request.Topics {
		results := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		response.Topics = append(response.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: results})
		topic, unknown := s.requestedTopic(topics, t.Topic, t.TopicID)

		for i, one := range t.Partitions {
			p := topic.Partition(one.Partition)
			o := groups.Offset{Offset: one.Offset, LeaderEpoch: one.LeaderEpoch, Metadata: *cmp.Or(one.Metadata, new(""))}
			refusal := cmp.Or(unknown, checkOffset(p, o))
			var key groups.Partition
			if refusal == nil {
				key, refusal = s.committedPartition(request.Group, saved, p, o)
			}
			results[i] = kmsg.OffsetCommitResponseTopicPartition{Partition: one.Partition, ErrorCode: code(refusal)}
			if p != nil {
				existing = append(existing, &results[i])
			}
			if refusal != nil {
				continue
			}

			offsets[key] = o
			if _, known := saved[key]; !known {
				first[p] = o.Offset
			}
		}
	}

	// As in Kafka, the group's error comes before that of an offset.
	refusal := s.commit(request, offsets)
	for _, result := range existing {
		result.ErrorCode = cmp.Or(code(refusal), result.ErrorCode)
	}

	// A member commits what it has fetched, so only another client can bring offsets from the cluster.
	// The check reads the store, which is too costly for each commit of a consumer that never joins.
	if refusal == nil && request.Generation < 0 {
		s.warnOfOffsetsAhead(ctx, request.Group, first)
	}
	return response, nil
}

// savedOffsets returns the offsets that a group has committed.
func (s *session) savedOffsets(group string) groups.Offsets {
	name, refusal := s.group(group)
	if refusal != nil {
		return nil
	}
	return s.Groups.Offsets.Fetch(name)
}

// checkOffset validates the commit of one partition. p may be nil.
func checkOffset(p *follow.Partition, o groups.Offset) *kerr.Error {
	switch {
	case p == nil:
		return kerr.UnknownTopicOrPartition
	case len(o.Metadata) > maxMetadata:
		return kerr.OffsetMetadataTooLarge
	case !utf8.ValidString(o.Metadata):
		return kerr.InvalidRequest
	}
	return nil
}

// committedPartition returns the partition in which the client has reached an offset. It refuses a commit that
// may be for a deleted topic of the same name, because the group could never resume there. A broker sends that
// error for a deleted topic too, and Java's ConsumerCoordinator retries it.
func (s *session) committedPartition(group string, saved groups.Offsets, p *follow.Partition, o groups.Offset) (groups.Partition, *kerr.Error) {
	key := groups.Partition{Number: p.Number}
	if s.Peers.leader(p) == s.Peers.Own {
		key.TopicID = s.reader.servedTopic(p, o.Offset, saved)
	} else {
		key.TopicID = s.reader.watchedTopic(group, p, o.Offset)
	}

	// An idle consumer repeats its last commit until it learns of the new topic.
	last, known := saved[key]
	isRepeat := known && last.Offset == o.Offset
	if key.TopicID == p.TopicID || isRepeat {
		return key, nil
	}

	s.staleLog.Do(func() {
		s.Log.Warn("a commit for a recreated topic is refused, because its client has read the deleted one", "group", group, "partition", p.String(), "offset", o.Offset)
	})
	return key, kerr.UnknownTopicOrPartition
}

// warnOfOffsetsAhead logs one of the offsets that are beyond the end of their logs.
func (s *session) warnOfOffsetsAhead(ctx context.Context, group string, offsets map[*follow.Partition]int64) {
	for p, offset := range offsets {
		view, err := p.LastView(ctx)
		if err != nil || offset <= int64(view.End) {
			continue
		}

		// Another server may have polled since this one has.
		if !s.Bucket.Refresh(ctx) {
			return
		}
		view, err = p.View(ctx)
		if err == nil && offset > int64(view.End) {
			s.aheadLog.Do(func() {
				s.Log.Warn("a group has committed an offset beyond the store's end, which Sarama resets unless Consumer.Group.ResetInvalidOffsets is false",
					"group", group, "partition", p.String(), "offset", offset, "end", view.End)
			})
			return
		}
	}
}

func (s *session) commit(request *kmsg.OffsetCommitRequest, offsets groups.Offsets) *kerr.Error {
	name, refusal := s.group(request.Group)
	if refusal != nil {
		return refusal
	}
	from := groups.Member{ID: request.MemberID, InstanceID: request.InstanceID, Generation: request.Generation}
	if refusal := s.Groups.Members.CheckCommit(name, from); refusal != nil {
		return refusal
	}

	err := s.Groups.Offsets.Commit(name, offsets)
	if errors.Is(err, groups.ErrFull) && s.deleteRemovedUsers() {
		err = s.Groups.Offsets.Commit(name, offsets)
	}
	return s.storageError(err)
}

// deleteRemovedUsers deletes the offsets of the users who no longer exist, and reports whether there
// were any. It runs only when the space is needed, so that a mistake in the users' file costs no offsets.
func (s *session) deleteRemovedUsers() bool {
	users := *s.users.Load()
	deleted, err := s.Groups.Offsets.DeleteUsers(func(name string) bool { return name != s.client.User && users[name] == nil })
	if s.storageError(err) != nil || deleted == 0 {
		return false
	}
	s.Log.Warn("deleted the offsets of removed users, because the offsets of all groups have reached their size limit", "groups", deleted)
	return true
}

// storageError logs an error of the file of offsets, and returns what the client is told.
func (s *session) storageError(err error) *kerr.Error {
	if err == nil {
		return nil
	}

	s.storageLog.Do(func() { s.Log.Error("cannot save the offsets of a group", "err", err) })
	if errors.Is(err, groups.ErrFull) {
		return kerr.InvalidCommitOffsetSize
	}
	return kerr.CoordinatorNotAvailable
}
