package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	// GracePeriod is how long a pack stays after its last piece was dropped or replaced, for the readers
	// of an earlier index.
	GracePeriod = time.Hour
	// listInterval is the time between two listings of the volume's packs.
	listInterval = 6 * time.Hour
	// renewal is the age at which an unchanged index is written again. Its date shows that Kafka has removed
	// nothing else since, and an idle volume would otherwise never notice the loss of its index.
	renewal = GracePeriod
)

// listPacks compares the known packs with the store if that is due. It finds the packs that a crash
// has orphaned, and drops the pieces of packs that have disappeared, so that they are uploaded again.
func (r *round) listPacks(ctx context.Context) error {
	s := r.state
	listedRecently := !s.listed.IsZero() && r.now.Sub(s.listed) < listInterval
	if r.last || listedRecently {
		return nil
	}
	found, err := r.storedPacks(ctx)
	if err != nil {
		return err
	}
	for id, size := range found {
		if s.packs[id] == nil {
			s.packs[id] = &pack{}
		}
		s.packs[id].Size = cmp.Or(s.packs[id].Size, size) // the index has no size for a pack without pieces
	}
	lost := map[tail.PackID]bool{}
	for id := range s.index(tail.Running, r.now).Packs {
		if size, ok := found[id]; ok && size == s.packs[id].Size {
			continue
		}
		info, err := r.opt.Store.Head(ctx, s.at.PackKey(id)) // a listing may be stale
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
		if info.Size != s.packs[id].Size {
			lost[id] = true
		}
	}
	s.listed = r.now
	if len(lost) > 0 {
		r.opt.Log.Error("packs of the backup are missing or truncated; the records that are still local are uploaded again", "packs", len(lost), "prefix", s.at.PackPrefix(), alert.Event())
		for _, rep := range s.replicas {
			before := len(rep.Pieces)
			rep.drop(func(p tail.Piece) bool { return lost[p.Pack] })
			rep.refill = rep.refill || len(rep.Pieces) < before
		}
		for _, removed := range s.history {
			removed.drop(func(p tail.Piece) bool { return lost[p.Pack] })
		}
	}
	return nil
}

// packBytes returns the size of all packs that may exist.
func (s *state) packBytes() (n int64) {
	for _, p := range s.packs {
		n += p.Size
	}
	return n
}

// storedPacks lists the volume's packs, and returns their sizes.
func (r *round) storedPacks(ctx context.Context) (map[tail.PackID]int64, error) {
	found := map[tail.PackID]int64{}
	err := bucket.PagerOf(r.opt.Store, r.state.at.PackPrefix()).Each(ctx, func(o objstore.Info) {
		if _, id, ok := tail.ParsePackKey(o.Key); ok {
			found[id] = o.Size
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the packs: %w", err)
	}
	return found, nil
}

// deleteUnused deletes the packs in which the stored index has had no current piece for the grace
// period. The index must describe the current state.
func (r *round) deleteUnused(ctx context.Context) error {
	s := r.state
	now := r.date.Add(r.opt.Now().Sub(r.now)) // the round may have taken long to store the index
	used := map[tail.PackID]bool{}
	for _, entry := range s.stored.Entries() {
		for _, p := range entry.Pieces {
			used[p.Pack] = true
		}
	}
	var due []tail.PackID
	for id, p := range s.packs {
		switch _, named := s.stored.Packs[id]; {
		case used[id]:
		case p.unused.IsZero(), p.unused.Sub(now) > clock.Tolerance: // an earlier daemon's clock may have been ahead
			p.unused = now.Add(time.Second - 1).Truncate(time.Second).UTC() // as it is stored
		case !named && r.hasExpired(p):
			due = append(due, id)
		}
	}
	return r.deletePacks(ctx, due)
}

// freeSpace deletes the packs that a full store need not keep. Such a store refuses the index that would release
// them, so the backup's own state decides, without a grace period. The index follows at once, before other uploads
// take the space.
func (r *round) freeSpace(ctx context.Context) error {
	s := r.state
	needed := map[tail.PackID]bool{}
	current := map[replicaKey]spans{}
	for _, rep := range s.entries() {
		current[rep.key()] = slices.Concat(current[rep.key()], spansOf(rep.Pieces)).joined()
		for _, p := range rep.Pieces {
			needed[p.Pack] = true
		}
		if rep.refill { // its dropped pieces may have valid records, which are not uploaded again yet
			current[rep.key()] = spans{{0, math.MaxUint64}}
		}
	}

	// A merge may have moved a piece to a pack that no reader can find yet.
	stored := cmp.Or(s.stored, &tail.Index{})
	for _, entry := range stored.Entries() {
		for _, p := range entry.Pieces {
			offsets := span{p.From, p.Next}
			isDropped := slices.Equal(current[replicaKey{entry.Name, entry.TopicID}].gaps(offsets), spans{offsets})
			needed[p.Pack] = needed[p.Pack] || !isDropped
		}
	}

	unneeded := slices.DeleteFunc(slices.Sorted(maps.Keys(s.packs)), func(id tail.PackID) bool { return needed[id] })
	for _, rep := range s.entries() {
		rep.dropReplaced(func(p tail.Piece) bool { return !needed[p.Pack] })
	}
	if err := r.deletePacks(ctx, unneeded); err != nil {
		return err
	}

	for id := range stored.Packs {
		if s.packs[id] == nil { // this round or an earlier one has deleted it
			return r.writeIndex(ctx, tail.Running)
		}
	}
	return nil
}

// hasExpired reports whether a pack has been unused for the grace period.
func (r *round) hasExpired(p *pack) bool {
	return !p.unused.IsZero() && r.earliest.Sub(p.unused) >= GracePeriod
}

func (r *round) deletePacks(ctx context.Context, ids []tail.PackID) error {
	if len(ids) == 0 {
		return nil
	}
	if err := r.confirmOwner(ctx); err != nil {
		return err
	}
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = r.state.at.PackKey(id)
	}
	if err := r.opt.Store.Delete(ctx, keys...); err != nil {
		return fmt.Errorf("delete unused packs: %w", err)
	}
	for _, id := range ids {
		delete(r.state.packs, id)
	}
	return nil
}
