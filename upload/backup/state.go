package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// state is what the backup knows about the store, for one identity of the volume.
type state struct {
	id       Identity
	at       tail.Location
	replicas map[replicaKey]*replica
	history  []*removal
	peers    peers
	ledger   ledger

	stored    *tail.Index // the index that was last read or written; nil if there is none
	uncertain bool        // the store may have another index, for example after a failed PUT
	storedKey string      // the name of the key with which this process has stored it, or ""

	indexed       time.Time // the last round after which the store had this process's index
	withholdUntil time.Time // see interrupted.go

	nextPack tail.PackID
	packs    map[tail.PackID]*pack // all that may exist
	listed   time.Time             // when the packs were last listed

	disabledRounds int // rounds that have ended with an index in the state Disabled
}

// pack is a pack that may exist in the store.
type pack struct {
	tail.StoredPack
	residue
	unused time.Time // see [tail.Residue.Unused]
}

// load reads the stored index.
func (b *Backup) load(ctx context.Context, id Identity) (*state, error) {
	s := &state{
		id: id, at: tail.Location{Dir: bucket.JoinKey(id.Prefix, id.Name), ID: tail.IDOf(id.ID, id.Cluster)},
		replicas: map[replicaKey]*replica{}, packs: map[tail.PackID]*pack{}, nextPack: tail.FirstPackID(),
	}
	s.ledger.inherited = map[string]time.Time{tail.AnyTopic: {}} // unless an index says what the packs have
	x, err := s.at.ReadIndex(ctx, b.opt.Store, 0)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return s, nil
	case objstore.IsObjectFault(err):
		b.opt.Log.Warn("the stored tail index is unusable; all tails are uploaded again", "err", err)
		return s, nil
	case errors.Is(err, tail.ErrNewer):
		return nil, fmt.Errorf("%w; upgrade tierfs, or delete that object", err)
	case err != nil:
		return nil, err
	}
	for _, p := range x.Partitions {
		r := &replica{Partition: p, expiredBelow: min(p.Uploaded, p.Start), durable: x.State == tail.Unmounted}
		if n := len(p.Pieces); n > 0 {
			r.loadedEnd = p.Pieces[n-1].Next
		}
		s.replicas[r.key()] = r
	}
	s.stored = x
	for _, stored := range x.History {
		s.history = append(s.history, newRemoval(stored))
	}
	for id := range x.Packs {
		s.packs[id] = &pack{StoredPack: x.Pack(id)}
	}
	s.loadResidue(x)
	return s, nil
}

// follow adopts a snapshot of all logs, and reports whether one of them is new.
func (s *state) follow(logs []Log, now time.Time) (added bool) {
	byName := make(map[string]*Log, len(logs))
	for i := range logs {
		l := &logs[i]
		byName[l.Name] = l
		if key := l.key(); l.Err == nil && !l.Off && l.TopicID != "" && s.replicas[key] == nil {
			s.replicas[key] = &replica{Partition: tail.Partition{Name: l.Name, TopicID: l.TopicID}}
			added = true
		}
	}
	for key, r := range s.replicas {
		r.log = nil
		r.Final = r.Final && !r.Removed.IsZero() // an existing log may have continued
		switch l := byName[r.Name]; {
		case l != nil && l.Err != nil:
		case l != nil && l.Off:
			if r.Removed.IsZero() {
				delete(s.replicas, key)
			}
		case l != nil && l.TopicID == r.TopicID:
			r.skipExpired(l)
			s.keepOverwritten(r, l, now)
			before := r.Partition
			s.keepUnreplaced(r, r.follow(l), before, now)
		case r.Removed.IsZero():
			r.Removed = now
		}
	}
	return added
}

// sorted returns the replicas by name and topic id.
func (s *state) sorted() []*replica {
	return slices.SortedFunc(maps.Values(s.replicas), func(a, b *replica) int {
		return compareEntries(a.Partition, b.Partition)
	})
}

// compareEntries is the order of the partitions in an index.
func compareEntries(a, b tail.Partition) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.TopicID, b.TopicID))
}

// index returns the index that describes the state.
func (s *state) index(writer tail.State, now time.Time) *tail.Index {
	x := &tail.Index{
		Volume: s.id.ID, Cluster: s.id.Cluster, Node: s.id.Node, Clone: s.id.Clone, State: writer,
		Packs: map[tail.PackID]int64{}, Erasure: s.erasure(),
	}
	for _, r := range s.sorted() {
		x.Partitions = append(x.Partitions, s.entry(r, now))
	}
	for _, r := range s.history {
		if !r.isEmpty() {
			x.History = append(x.History, r.stored())
		}
	}
	for _, entry := range x.Entries() {
		for _, p := range slices.Concat(entry.Pieces, entry.Replaced) {
			x.AddPack(p.Pack, s.packs[p.Pack].StoredPack)
		}
	}
	return x
}

// storedEntry returns a replica's entry in the stored index, or zero.
func (s *state) storedEntry(r *replica) tail.Partition {
	if s.stored == nil {
		return tail.Partition{}
	}
	i, found := slices.BinarySearchFunc(s.stored.Partitions, r.Partition, compareEntries)
	if !found {
		return tail.Partition{}
	}
	return s.stored.Partitions[i]
}

// isStored reports whether the store is known to have an index with the content of x.
func (s *state) isStored(x *tail.Index) bool {
	return s.stored != nil && !s.uncertain && s.stored.State == x.State && s.stored.Node == x.Node && reflect.DeepEqual(s.stored.Erasure, x.Erasure) &&
		reflect.DeepEqual(s.stored.Partitions, x.Partitions) && reflect.DeepEqual(s.stored.History, x.History)
}
