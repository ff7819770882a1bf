package clusterstate

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Each volume saves the state of the whole cluster, so the size of all states grows with the square of
// the cluster's size. The metadata of a state lets a reader skip those that add nothing.
const (
	capturedKey = "captured" // [State.Captured], in nanoseconds since 1970
	coverageKey = "coverage" // see [State.coverage]
)

const (
	// statesPerCoverage is the number of usable states with the same coverage that [Load] reads.
	statesPerCoverage = 2
	// deletionPrecision is by how much such states may differ in the time of a topic's deletion.
	deletionPrecision = 10 * time.Minute

	parallelHeads = 32
	parallelReads = 8
	// parallelBytes is the stored size of the states that are read at the same time. A state takes
	// about 100 times its stored size while it is decoded.
	parallelBytes = 256 << 10
)

// metadata returns the metadata of the state's object. If the store encrypts, the digest is keyed, so
// that it does not confirm guessed content.
func (s *State) metadata(ctx context.Context, store *bucket.Bucket) (map[string]string, error) {
	active, err := store.Keys().Active(ctx)
	if err != nil {
		return nil, err
	}
	digest := s.coverage()
	if active != nil {
		digest = active.Digest(digest)
	}
	return map[string]string{capturedKey: strconv.FormatInt(s.Captured.UnixNano(), 10), coverageKey: hex.EncodeToString(digest[:])}, nil
}

// coverage returns a digest of everything with which [Merge] can complete a newer state: the set of
// topics, what is left of the deleted ones, the parts that could be read, and the earlier clusters.
func (s *State) coverage() marker.Digest {
	h := xxh3.New()
	fmt.Fprintln(h, s.Cluster, s.OffsetsTopic, s.ShareGroupsRead)
	deleted := map[string]bool{}
	for _, t := range s.Topics {
		fmt.Fprintln(h, t.ID, t.Effective != nil)
		if !t.Deleted.IsZero() {
			deleted[t.ID] = true
			fmt.Fprintln(h, t.Deleted.Truncate(deletionPrecision).Unix(), t.Partitions, t.Configs, t.Effective, t.ACLs)
		}
	}
	for _, g := range s.AllGroups() {
		for _, o := range g.Offsets {
			if deleted[o.TopicID] {
				fmt.Fprintln(h, g.Name, o.TopicID, o.Partition, o.Offset)
			}
		}
	}
	for _, f := range s.Failures {
		fmt.Fprintln(h, f.Part, f.Complete.UnixNano())
		if f.Part != PartACLs && f.Part != PartQuotas { // each writer may have read other topics or groups
			fmt.Fprintln(h, s.Directory, s.Captured.UnixNano())
		}
	}
	for _, earlier := range s.Earlier {
		fmt.Fprintln(h, earlier.coverage(), earlier.Captured.UnixNano())
	}
	return h.Sum128().Bytes()
}

// saved is the state object of one volume.
type saved struct {
	key      string
	size     int64
	captured time.Time
	stored   time.Time // by the store's clock
	coverage string    // unique if the writer has recorded none

	state *State // once it is read
	err   error
}

// Load returns the newest state of a cluster that the named volumes have saved, or nil if they have
// none. It completes that state from the older ones: with topics that have been deleted since, and
// with parts that the newest writer could not read. Do not name clones, whose cluster has the same
// id but another lineage.
//
// An unusable object that Load needs is reported in [State.Failures], or as an error if there is no
// usable one.
func Load(ctx context.Context, store *bucket.Bucket, prefix string, volumes []string, cluster string) (*State, error) {
	pending, err := findSaved(ctx, store, prefix, volumes)
	if err != nil {
		return nil, err
	}
	var merged *State
	var unusable []error
	used := map[string]int{} // by coverage
	for len(pending) > 0 {
		batch := readBatch(ctx, store, pending)
		states := merged.Incarnations()
		for _, s := range batch {
			switch {
			case objstore.IsObjectFault(s.err), errors.Is(s.err, ErrNewer):
				unusable = append(unusable, s.err)
			case s.err != nil:
				return nil, s.err
			case s.state != nil:
				used[s.coverage]++
				s.state.place(cmp.Or(s.stored, s.state.Captured))
				states = slices.Concat(states, []*State{s.state}, s.state.Earlier)
			}
		}
		states = slices.DeleteFunc(states, func(s *State) bool { return s.Cluster != cluster })
		if len(states) > 0 {
			merged = mergeAll(states)
		}
		pending = slices.DeleteFunc(pending[len(batch):], func(s saved) bool {
			return used[s.coverage] >= statesPerCoverage
		})
	}
	if merged == nil {
		return nil, errors.Join(unusable...)
	}
	for _, err := range unusable {
		merged.Failures = append(merged.Failures, Failure{Part: PartObject, Error: err.Error()})
	}
	return merged, nil
}

// place corrects the dates that are after the state's upload, because the writer's clock was ahead.
func (s *State) place(stored time.Time) {
	s.Captured = clock.NotAfter(s.Captured, stored)
	for i, t := range s.Topics {
		s.Topics[i].Deleted = clock.NotAfter(t.Deleted, stored)
	}
}

// findSaved returns the state objects of the volumes, the newest first.
func findSaved(ctx context.Context, store objstore.Store, prefix string, volumes []string) ([]saved, error) {
	all := make([]saved, len(volumes))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelHeads)
	for i, volume := range volumes {
		g.Go(func() error {
			key := bucket.ClusterStateKey(prefix, volume)
			info, err := store.Head(ctx, key)
			if errors.Is(err, objstore.ErrNotFound) {
				return nil
			} else if err != nil && !objstore.IsObjectFault(err) { // the read reports a fault
				return fmt.Errorf("%s: %w", key, err)
			}
			all[i] = saved{key: key, size: info.Size, captured: info.Modified, stored: info.Modified, coverage: key}
			if nanos, err := strconv.ParseInt(info.Metadata[capturedKey], 10, 64); err == nil {
				all[i].captured = clock.NotAfter(time.Unix(0, nanos), info.Modified)
				all[i].coverage = cmp.Or(info.Metadata[coverageKey], key)
			}
			return nil
		})
	}
	err := g.Wait()
	all = slices.DeleteFunc(all, func(s saved) bool { return s.key == "" })
	slices.SortStableFunc(all, func(a, b saved) int { return b.captured.Compare(a.captured) })
	return all, err
}

// readBatch reads the first state, and further ones up to parallelBytes.
func readBatch(ctx context.Context, store *bucket.Bucket, pending []saved) (batch []saved) {
	var size int64
	for _, s := range pending[:min(len(pending), parallelReads)] {
		size += s.size
		if len(batch) == 0 || size <= parallelBytes {
			batch = append(batch, s)
		}
	}
	var reads sync.WaitGroup
	for i := range batch {
		s := &batch[i]
		reads.Go(func() { s.state, s.err = read(ctx, store, s.key, s.size) })
	}
	reads.Wait()
	return batch
}
