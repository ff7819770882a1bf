package kafkaapi

import (
	"cmp"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/groups"
)

// A consumer commits on another connection than it fetches on, and names the topic but not the
// version of it that it has read. After the topic was recreated, its offset in the old one must not
// become the group's offset in the new one. So the server notes what each connected client has
// read. In doubt a commit is refused, which repeats records instead of skipping them.

const (
	// maxProcessing is the default of max.poll.interval.ms, within which a consumer has processed the
	// records that it has fetched.
	maxProcessing = 5 * time.Minute
	// maxWatched bounds the memory of a client that names many groups.
	maxWatched = 1 << 16
)

// readerKey is what all connections of a client have in common.
type readerKey struct{ user, host, clientID string }

// reader is a client with at least one connection.
type reader struct {
	key         readerKey
	connections int // guarded by Server.mu

	mu sync.Mutex // guards the fields below
	// served has the furthest fetches of this server's partitions, and replaced those before the topic
	// was recreated.
	served, replaced map[partitionName]progress
	// watched has the committed offsets of the other servers' partitions, whose fetches are unknown.
	watched map[watchKey]progress
}

type watchKey struct {
	group string
	partitionName
}

// progress is an offset in one version of a topic.
type progress struct {
	topicID string
	offset  int64
	// outdated is the time of the first fetch after the topic was recreated, or of the first commit
	// for a watched partition.
	outdated time.Time
}

func nameOf(p *follow.Partition) partitionName { return partitionName{p.Topic, p.Number} }

func (s *session) findReader(clientID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := readerKey{s.client.User, s.client.Host, clientID}
	if s.readers[key] == nil {
		s.readers[key] = &reader{key: key, served: map[partitionName]progress{}, replaced: map[partitionName]progress{}, watched: map[watchKey]progress{}}
	}

	s.reader = s.readers[key]
	s.reader.connections++
}

// releaseReader forgets a client with its last connection. The caller holds s.mu.
func (s *session) releaseReader() {
	if s.reader == nil {
		return
	}
	s.reader.connections--
	if s.reader.connections == 0 {
		delete(s.readers, s.reader.key)
	}
}

// noteFetch records that a fetch has brought the client to an offset.
func (r *reader) noteFetch(p *follow.Partition, offset int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch before, known := r.served[nameOf(p)]; {
	case before.topicID == p.TopicID:
		offset = max(offset, before.offset)
	case known:
		before.outdated = time.Now()
		r.replaced[nameOf(p)] = before
	}
	r.served[nameOf(p)] = progress{topicID: p.TopicID, offset: offset}
}

// fetchedTopic returns the id of the topic that the client has last fetched, on any connection. It
// is the partition's own if there was no fetch.
func (r *reader) fetchedTopic(p *follow.Partition) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.served[nameOf(p)].topicID, p.TopicID)
}

// servedTopic returns the id of the topic to which a commit for one of this server's partitions
// refers. saved has the group's earlier commits.
func (r *reader) servedTopic(p *follow.Partition, offset int64, saved groups.Offsets) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	served, replaced := r.served[nameOf(p)], r.replaced[nameOf(p)]

	// A client may prefetch the new topic while its application still processes the old records. The
	// application has finished them once its offset moves back, or it has committed in the new topic.
	movesBack := offset < saved[groups.Partition{TopicID: replaced.topicID, Number: p.Number}].Offset
	_, hasCommitted := saved[groups.Partition{TopicID: served.topicID, Number: p.Number}]
	hasFinished := movesBack || hasCommitted || time.Since(replaced.outdated) > maxProcessing

	mayBeOld := served.offset < offset || !hasFinished
	if mayBeOld && offset <= replaced.offset {
		return replaced.topicID
	}
	return cmp.Or(served.topicID, p.TopicID)
}

// watch records the offset from which the client reads another server's partition.
func (r *reader) watch(group string, p *follow.Partition, offset int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := watchKey{group, nameOf(p)}
	if before, known := r.watched[key]; known && before.topicID != p.TopicID {
		return // the client may ask for its offset, and yet keep its position in the old topic
	}

	if len(r.watched) >= maxWatched {
		clear(r.watched)
	}
	r.watched[key] = progress{topicID: p.TopicID, offset: offset}
}

// watchedTopic is servedTopic for another server's partition. The client reads the new topic once
// its offset has moved back, or still advances when it can have no old records left.
func (r *reader) watchedTopic(group string, p *follow.Partition, offset int64) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := watchKey{group, nameOf(p)}
	before, known := r.watched[key]
	if !known {
		return p.TopicID
	}

	now := progress{topicID: before.topicID, offset: offset, outdated: cmp.Or(before.outdated, time.Now())}
	advancesLate := offset > before.offset && time.Since(now.outdated) > maxProcessing
	if before.topicID == p.TopicID || offset < before.offset || advancesLate {
		now = progress{topicID: p.TopicID, offset: offset}
	}
	r.watched[key] = now
	return now.topicID
}
