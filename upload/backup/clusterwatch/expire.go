package clusterwatch

import (
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// The writer cannot know which point a recovery will need: that depends on the selected topics, and
// on how far the backup of each of their partitions has come. It therefore keeps points of all
// ages, and fewer as they get older.
const (
	// recentPoints is the number of newest points that are all kept, whatever their age.
	recentPoints = 32
	// pointsPerDoubling is the number of older points that are kept between an age and twice that
	// age. In place of a deleted point, a recovery finds one that is at most an eighth older.
	pointsPerDoubling = 8
	// minMaxAge is the least age at which the older points expire.
	minMaxAge = 7 * 24 * time.Hour

	// A deleted topic needs a point from just before its deletion. The last pointsPerDeletion points
	// before each of the last keptDeletions deletions stay as long as the state has the topic.
	pointsPerDeletion = 6
	keptDeletions     = 16
)

// expired returns the keys of the points to delete. points are sorted by time, and state is the
// current state. Each time within the history keeps the last point before it. Points of another
// cluster with the same id never expire, because that cluster may be lost and not yet attached.
func expired(points []clusterstate.StoredPoint, state *clusterstate.State, now time.Time, interval, history, maxAge time.Duration) (keys []string) {
	points = ofSeries(points, state)
	pinned := beforeDeletions(points, state, interval)
	var previous time.Time
	for i, p := range points[:max(0, len(points)-recentPoints)] {
		if now.Sub(points[i+1].Ended) < history {
			break
		}
		age := now.Sub(p.Ended)
		step := thinningStep(age)
		// Each step begins at a multiple of its length, so its first point is the first of all shorter
		// steps too, and has not been deleted at a lower age.
		first := i == 0 || previous.UnixMilli()/step != p.Ended.UnixMilli()/step
		// The store's clock may have been behind. A date in the future is certainly the wrong one.
		mayBeRecent := !p.Dated.After(now) && now.Sub(p.Dated) < history
		if !pinned[i] && !mayBeRecent && (!first || age > maxAge) {
			keys = append(keys, p.Key)
		}
		previous = p.Ended
	}
	return keys
}

// ofSeries returns the points that may belong to a state's incarnation of the cluster.
func ofSeries(points []clusterstate.StoredPoint, state *clusterstate.State) []clusterstate.StoredPoint {
	series := state.Series()
	return slices.DeleteFunc(slices.Clone(points), func(p clusterstate.StoredPoint) bool {
		return p.Series != 0 && p.Series != series
	})
}

// thinningStep returns the milliseconds in which one point of an age is kept. It is a power of two.
func thinningStep(age time.Duration) int64 {
	return 1 << (bits.Len64(uint64(max(1, age.Milliseconds()/pointsPerDoubling))) - 1)
}

// beforeDeletions returns the indexes of the points that the state's deleted topics need. They are
// at least an interval apart, however many mounts write points.
func beforeDeletions(points []clusterstate.StoredPoint, state *clusterstate.State, interval time.Duration) map[int]bool {
	var deletions []time.Time
	for _, t := range state.Topics {
		if !t.Deleted.IsZero() {
			deletions = append(deletions, t.Deleted)
		}
	}
	slices.SortFunc(deletions, time.Time.Compare)
	deletions = slices.CompactFunc(deletions, time.Time.Equal)
	pinned := map[int]bool{}
	for _, deleted := range deletions[max(0, len(deletions)-keptDeletions):] {
		next := sort.Search(len(points), func(i int) bool { return !points[i].Ended.Before(deleted) })
		until := deleted
		for i, n := next-1, 0; i >= 0 && n < pointsPerDeletion; i-- {
			if !points[i].Ended.After(until) {
				pinned[i] = true
				until = points[i].Ended.Add(-interval)
				n++
			}
		}
	}
	return pinned
}
