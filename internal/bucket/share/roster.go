package share

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"
)

const (
	// maxMemberSize limits the member objects that are read. It allows for 100,000 partitions.
	maxMemberSize = 8 << 20
	// parallelMemberReads is how many member objects are read at the same time.
	parallelMemberReads = 4
)

// announcement is the content of a member object.
type announcement struct {
	Volume string `json:"volume"`
	// Partitions lists the paths of the volume's partitions. It is nil if the writer did not record
	// them.
	Partitions []string `json:"partitions"`
}

// partitionSet contains the sorted hashes of partition paths. A collision only delays an upload.
type partitionSet []uint64

func newPartitionSet(partitions []string) partitionSet {
	set := make(partitionSet, len(partitions))
	for i, partition := range partitions {
		set[i] = xxh3.HashString(partition)
	}
	slices.Sort(set)
	return set
}

func (s partitionSet) has(partition string) bool {
	_, found := slices.BinarySearch(s, xxh3.HashString(partition))
	return found
}

// decodePartitions returns the partitions in a member object, or nil if it does not list them.
func decodePartitions(body []byte) partitionSet {
	var a announcement
	if json.Unmarshal(body, &a) != nil || a.Partitions == nil {
		return nil
	}
	return newPartitionSet(a.Partitions)
}

// member is what a volume has read of another volume's member object.
type member struct {
	modified   time.Time
	size       int64
	partitions partitionSet // nil if unknown, so the volume may have any partition
}

// Roster records which members of a group have which partitions, and staggers their uploads
// accordingly. Outdated entries cost time or requests, never data. The zero value is ready to use,
// and the methods may be called in parallel.
type Roster struct {
	mu      sync.Mutex
	members map[string]member // by [Group.Volume]; replaced, never modified
	// own and previous are this volume's partitions at the last two calls of Refresh.
	own, previous partitionSet
}

// Refresh reads the member objects that have changed since the last call. It follows
// [Group.Announce] and takes the same arguments. A member whose object cannot be read keeps its
// previous entry.
func (r *Roster) Refresh(ctx context.Context, g *Group, dir string, partitions []string) error {
	others := g.Others()
	var objects []objstore.Info
	if len(others) > 0 {
		var err error
		if objects, err = g.members(ctx, dir); err != nil {
			return err
		}
	}
	r.mu.Lock()
	known := r.members
	r.mu.Unlock()

	var (
		mu    sync.Mutex
		reads errgroup.Group
	)
	reads.SetLimit(parallelMemberReads)
	members := make(map[string]member, len(others))
	for _, o := range objects {
		volume := strings.TrimPrefix(o.Key, MemberKey(dir, "")+"/")
		if !slices.Contains(others, volume) {
			continue
		}
		reads.Go(func() error {
			m, err := readMember(ctx, g.Store, o, known[volume])
			mu.Lock()
			defer mu.Unlock()
			members[volume] = m
			return err
		})
	}
	err := reads.Wait()

	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = members
	r.previous = r.own
	r.own = newPartitionSet(partitions)
	return err
}

// readMember returns the entry for a listed member object. It returns known if the object is
// unchanged or cannot be read.
func readMember(ctx context.Context, s objstore.Store, o objstore.Info, known member) (member, error) {
	if o.Modified.Equal(known.modified) && o.Size == known.size {
		return known, nil
	}
	m := member{modified: o.Modified, size: o.Size}
	if o.Size <= 0 || o.Size > maxMemberSize {
		return m, nil
	}
	body, err := objstore.ReadAll(ctx, s, o.Key, o.Size)
	switch {
	case errors.Is(err, objstore.ErrNotFound), errors.Is(err, objstore.ErrRange):
		return known, nil // the object was removed or replaced after the listing
	case err != nil:
		return known, err
	}
	m.partitions = decodePartitions(body)
	return m, nil
}

// replicas returns the other members that have a partition, or that may have it.
func (r *Roster) replicas(g *Group, partition string) []string {
	others := g.Others()
	r.mu.Lock()
	defer r.mu.Unlock()
	// The other replicas may not have announced a new partition yet. Without claims, only the
	// stagger delay prevents duplicate uploads, so every member counts until the second refresh.
	if g.NoClaims && !r.previous.has(partition) {
		return others
	}
	return slices.DeleteFunc(slices.Clone(others), func(volume string) bool {
		set := r.members[volume].partitions
		return set != nil && !set.has(partition)
	})
}

// StaggerDelay returns how long after a segment is sealed this volume leaves its upload to the
// other replicas. The volumes that have the partition are ranked, in a different order for each
// segment, and the first has no delay. stem is the segment's base offset as in its file name.
//
// Versions without a roster rank all members by the same hash, so all versions agree on the order.
func (r *Roster) StaggerDelay(g *Group, partition, stem string) time.Duration {
	replicas := r.replicas(g, partition)
	rank := func(volume string) uint64 { return xxh3.HashString(volume + "\n" + partition + "/" + stem) }
	own := rank(g.Volume)
	before := 0
	for _, other := range replicas {
		if cmp.Or(cmp.Compare(rank(other), own), cmp.Compare(other, g.Volume)) < 0 {
			before++
		}
	}
	return StaggerWindow * time.Duration(before) / time.Duration(len(replicas)+1)
}

// Ping acquires and releases the roster's lock, for the liveness probe.
func (r *Roster) Ping() { linux.PingLocks(&r.mu) }
