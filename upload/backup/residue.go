package backup

import (
	"cmp"
	"maps"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
)

// The bytes of a dropped or replaced piece stay in their pack, as residue. Kafka may remove those records at
// any time, and the backup no longer follows them. It therefore counts their history from the last time at
// which they were in the log, and then empties the pack (evacuate.go).

// residue is what the backup knows about the residue in one pack.
type residue struct {
	topics map[string]time.Time // see [tail.Erasure.Topics]
	// inherited is the same time for residue that may be of any topic in [ledger.inherited], or zero. The
	// index would be too large with the topics of each pack, so a restart forgets them.
	inherited time.Time
	tracked   bool // the ledger accounts for all bytes of the pack
}

// ledger finds new residue by comparing the current pieces with those of its last update.
type ledger struct {
	updated   time.Time
	shares    map[shareKey]share
	inherited map[string]time.Time
}

// share is the current pieces of one topic in one pack.
type share struct {
	bytes int64
	inLog time.Time // the earliest of their entries
}

type shareKey struct {
	pack  tail.PackID
	topic string
}

// earlier returns the earlier of two times, of which the first may be unset.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// loadResidue continues the ledger of a stored index.
func (s *state) loadResidue(x *tail.Index) {
	s.ledger.updated = x.Written
	s.ledger.shares = s.shares()
	if x.Erasure == nil {
		return
	}

	s.ledger.inherited = maps.Clone(x.Erasure.Topics)
	for id, one := range x.Erasure.Packs {
		s.packs[id] = &pack{StoredPack: x.Pack(id), unused: one.Unused, residue: residue{inherited: one.Since}}
	}
	for _, p := range s.packs {
		p.tracked = true
	}
}

// entries returns the replicas and the removals.
func (s *state) entries() []*replica {
	all := s.sorted()
	for _, one := range s.history {
		all = append(all, &one.replica)
	}
	return all
}

func (s *state) shares() map[shareKey]share {
	shares := make(map[shareKey]share, len(s.ledger.shares))
	for _, rep := range s.entries() {
		topic := catalog.TopicOf(rep.Name)
		inLog := cmp.Or(rep.InLog, s.ledger.updated)
		for _, p := range rep.Pieces {
			key := shareKey{p.Pack, topic}
			sum := shares[key]
			shares[key] = share{sum.bytes + p.Size + tail.TrailerSize, earlier(sum.inLog, inLog)}
		}
	}
	return shares
}

// trackResidue updates the ledger with the logs that a round has read at a time.
func (s *state) trackResidue(now time.Time) {
	now = now.Truncate(time.Second).UTC() // as it is stored
	previous := cmp.Or(s.ledger.updated, now)
	s.dateEntries(previous)
	s.ledger.updated = now

	shares := s.shares()
	for key, before := range s.ledger.shares {
		if p := s.packs[key.pack]; p != nil && shares[key].bytes < before.bytes {
			if p.topics == nil {
				p.topics = map[string]time.Time{}
			}
			p.topics[key.topic] = earlier(p.topics[key.topic], before.inLog)
		}
	}
	s.ledger.shares = shares
	s.inheritUntracked(previous)
}

// dateEntries sets [tail.Partition.InLog]. previous is the time of the ledger's last update.
func (s *state) dateEntries(previous time.Time) {
	for _, one := range s.history {
		if !one.InLog.IsZero() {
			continue
		}
		one.InLog = earlier(one.Removed, previous)
		if rep := s.replicas[one.key()]; rep != nil {
			one.InLog = earlier(rep.InLog, one.InLog)
		}
	}
	for _, rep := range s.replicas {
		// Until the cleaner's output is uploaded, the store has its input as a part of the log.
		if rep.log != nil && rep.log.Cleaned <= rep.log.Uploaded && !rep.log.Outdated {
			rep.InLog = time.Time{}
		} else {
			rep.InLog = cmp.Or(rep.InLog, earlier(rep.Removed, previous))
		}
	}
}

// inheritUntracked accounts for the new packs with bytes that the ledger has never seen in a piece, as after a
// crash or a failed read.
func (s *state) inheritUntracked(previous time.Time) {
	used := map[tail.PackID]int64{}
	for key, one := range s.ledger.shares {
		used[key.pack] += one.bytes
	}

	var since time.Time
	inherits := s.listed.IsZero() // the listing may yet find such packs
	for id, p := range s.packs {
		if !p.tracked && (used[id] == 0 || used[id] < p.Capacity()) {
			if since.IsZero() {
				since = s.inheritTopics(previous)
			}
			p.inherited = since
		}
		p.tracked = true
		inherits = inherits || !p.inherited.IsZero()
	}
	if !inherits {
		clear(s.ledger.inherited)
	}
}

// inheritTopics adds the topics of all entries to the inherited ones, and returns their earliest time.
func (s *state) inheritTopics(previous time.Time) time.Time {
	since := previous
	for _, rep := range s.entries() {
		topic := catalog.TopicOf(rep.Name)
		inLog := earlier(rep.InLog, previous)
		s.ledger.inherited[topic] = earlier(s.ledger.inherited[topic], inLog)
		since = earlier(since, inLog)
	}
	return since
}

// erasure returns the ledger as the index has it.
func (s *state) erasure() *tail.Erasure {
	e := &tail.Erasure{Topics: map[string]time.Time{}, Packs: map[tail.PackID]tail.Residue{}}
	var inherited time.Time
	for id, p := range s.packs {
		since := p.inherited
		if !since.IsZero() {
			inherited = earlier(inherited, since)
		}
		for topic, at := range p.topics {
			e.Topics[topic] = earlier(e.Topics[topic], at)
			since = earlier(since, at)
		}
		if !since.IsZero() {
			e.Packs[id] = tail.Residue{Since: since, Unused: p.unused}
		}
	}
	for topic, at := range s.ledger.inherited {
		if at.Before(inherited) { // both are lower bounds
			at = inherited
		}
		if !at.IsZero() {
			e.Topics[topic] = earlier(e.Topics[topic], at)
		}
	}
	return e
}
