package kafkaapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/groups"
)

// offsetFetch converts a request for a single group to the form that has several.
func (s *session) offsetFetch(ctx context.Context, request *kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout/2)
	defer cancel()
	response := request.ResponseKind().(*kmsg.OffsetFetchResponse)

	const firstWithGroups = 8
	if request.Version >= firstWithGroups {
		for _, g := range distinct(request.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group }) {
			response.Groups = append(response.Groups, s.committedOffsets(ctx, g.Group, g.Topics, g.Topics == nil))
		}
		return response, nil
	}

	var wanted []kmsg.OffsetFetchRequestGroupTopic
	for _, t := range request.Topics {
		wanted = append(wanted, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	g := s.committedOffsets(ctx, request.Group, wanted, request.Topics == nil)

	response.ErrorCode = g.ErrorCode
	for _, t := range g.Topics {
		found := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			found.Partitions = append(found.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		response.Topics = append(response.Topics, found)
	}
	return response, nil
}

// committedOffsets returns the offsets of a group in some partitions, or in all.
func (s *session) committedOffsets(ctx context.Context, group string, wanted []kmsg.OffsetFetchRequestGroupTopic, wantsAll bool) kmsg.OffsetFetchResponseGroup {
	var offsets groups.Offsets
	name, refusal := s.group(group)
	if refusal == nil {
		offsets = s.Groups.Offsets.Fetch(name)
	}
	topics := s.topics(ctx)
	if wantsAll {
		wanted = s.committedPartitions(topics, offsets)
	}

	var running tasks
	running.setLimit(parallelPartitions)
	response := kmsg.OffsetFetchResponseGroup{Group: group, ErrorCode: code(refusal)}
	seen := map[requested]bool{} // a repeated partition would repeat its metadata
	for _, t := range wanted {
		topic, unknown := s.requestedTopic(topics, t.Topic, t.TopicID)
		if unknown != kerr.UnknownTopicID { // an unknown name merely has no offsets
			unknown = nil
		}

		numbers := slices.DeleteFunc(t.Partitions, func(number int32) bool {
			key := requested{t.Topic, t.TopicID, number}
			repeated := seen[key]
			seen[key] = true
			return repeated
		})
		results := make([]kmsg.OffsetFetchResponseGroupTopicPartition, len(numbers))
		response.Topics = append(response.Topics, kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: results})

		for i, number := range numbers {
			running.start(func() {
				p := topic.Partition(number)
				o := offsetOf(ctx, offsets, p)
				results[i] = kmsg.OffsetFetchResponseGroupTopicPartition{
					Partition: number, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: &o.Metadata, ErrorCode: code(cmp.Or(refusal, unknown)),
				}

				// Consumers name their partitions, and only tools ask for all.
				if p != nil && !wantsAll && s.Peers.leader(p) != s.Peers.Own {
					s.reader.watch(group, p, o.Offset)
				}
			})
		}
	}
	running.wait()
	return response
}

// offsetOf returns the committed offset of a partition, or -1. p may be nil.
func offsetOf(ctx context.Context, offsets groups.Offsets, p *follow.Partition) groups.Offset {
	none := groups.Offset{Offset: -1, LeaderEpoch: -1}
	if p == nil {
		return none
	}
	o, ok := offsets[groups.Partition{TopicID: p.TopicID, Number: p.Number}]
	if !ok {
		return none
	}

	// An offset from the cluster may have an epoch that the store lacks yet, and Java would then
	// ignore this server's metadata. The epoch stays if the store is unreachable, or a truncation
	// could be missed.
	if known, _ := p.LeaderEpoch(); o.LeaderEpoch > known {
		view, err := p.View(ctx)
		if err == nil && o.LeaderEpoch > view.LeaderEpoch() {
			o.LeaderEpoch = -1
		}
	}
	return o
}

// committedPartitions returns the partitions with an offset, among the topics that the client can
// see.
func (s *session) committedPartitions(topics *follow.Topics, offsets groups.Offsets) (all []kmsg.OffsetFetchRequestGroupTopic) {
	numbers := map[string][]int32{}
	for p := range offsets {
		numbers[p.TopicID] = append(numbers[p.TopicID], p.Number)
	}
	for _, t := range s.allTopics(topics) {
		if committed := numbers[t.ID]; committed != nil {
			slices.Sort(committed)
			all = append(all, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Name, TopicID: topicID(t.ID), Partitions: committed})
		}
	}
	return all
}
