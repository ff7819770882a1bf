package housekeep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// A silent volume is a volume of the store that no mount serves. A removed broker or a finished rehearsal
// leaves one behind, which keeps objects from being deleted until `tierfs gc` removes it. The search for
// silent volumes only reads.

const (
	// minPasses is the least number of passes between two scans of the volumes. A store with more
	// volumes gets one pass for each, so that the request rate does not grow with the cluster.
	minPasses = 12
	// usageInterval is how long a count of pinned bytes is used. A count lists the whole store.
	usageInterval = 24 * time.Hour
)

// SilentOptions describe the store and the observing volume.
type SilentOptions struct {
	Store               *bucket.Bucket
	Prefix, SharePrefix string
	// Self is the name of the observing volume.
	Self string
	// StoreTime returns a time that the store's clock has reached.
	StoreTime func(context.Context) (time.Time, error)
	// Restart is how long a cleanly unmounted volume is assumed to be restarting.
	Restart time.Duration
}

// SilentMonitor tracks the silent volumes of a store. The zero value is ready to use. Volumes may be
// called at any time, and Pass by one goroutine at a time.
type SilentMonitor struct {
	skip   int       // passes until the next scan
	gaveUp time.Time // when the store was last too large to count

	mu      sync.Mutex
	volumes []status.SilentVolume
}

// Volumes returns the silent volumes of the last scan by name, without a request to the store.
func (m *SilentMonitor) Volumes() []status.SilentVolume {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.volumes)
}

func (m *SilentMonitor) publish(volumes []status.SilentVolume) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.volumes = slices.Clone(volumes)
}

// Pass is called periodically. Most calls do nothing. The others scan the volumes, and count pinned
// bytes if a silent volume has no recent count.
func (m *SilentMonitor) Pass(ctx context.Context, o SilentOptions) error {
	m.skip--
	if m.skip > 0 {
		return nil
	}
	m.skip = minPasses
	now, err := o.StoreTime(ctx)
	if err != nil {
		return err
	}
	store := catalog.Options{Store: o.Store, Prefix: o.Prefix, SharePrefix: o.SharePrefix, Now: now}
	all, err := catalog.Survey(ctx, store)
	if err != nil {
		return fmt.Errorf("read the volumes of the store: %w", err)
	}
	m.skip = max(minPasses, len(all))
	volumes := findSilent(all, o, now, m.Volumes())
	defer func() { m.publish(volumes) }() // not before the count, because an uncounted volume causes a warning
	outdated := slices.ContainsFunc(volumes, func(v status.SilentVolume) bool { return time.Since(v.Counted) >= usageInterval })
	if !outdated || time.Since(m.gaveUp) < usageInterval {
		return nil
	}
	usage, err := countPinned(ctx, store, len(all))
	if errors.Is(err, errTooLarge) {
		m.gaveUp = time.Now()
		volumes = findSilent(all, o, now, nil) // an earlier count would never be corrected
		return nil
	}
	if err != nil {
		return fmt.Errorf("count the bytes that silent volumes pin: %w", err)
	}
	for i, v := range volumes {
		volumes[i].PinnedBytes = usage[v.Name].Pinned
		volumes[i].Counted = time.Now()
		if v.Earlier {
			volumes[i].PinnedBytes = usage[v.Name].PinnedEarlier
		}
	}
	return nil
}

// findSilent returns the silent volumes among all, with the counts that they have in previous.
func findSilent(all []*catalog.Volume, o SilentOptions, now time.Time, previous []status.SilentVolume) (volumes []status.SilentVolume) {
	add := func(one status.SilentVolume) {
		i := slices.IndexFunc(previous, func(p status.SilentVolume) bool { return p.Name == one.Name && p.Earlier == one.Earlier })
		if i >= 0 && previous[i].Counted.After(one.Since) {
			one.PinnedBytes = previous[i].PinnedBytes
			one.Counted = previous[i].Counted
		}
		volumes = append(volumes, one)
	}
	for _, v := range all {
		if v.Replaced.ID != "" {
			add(status.SilentVolume{Name: v.Name, Since: time.Now().Add(v.Replaced.Seen.Sub(now)), Earlier: true})
		}
		silence := now.Sub(v.Seen)
		limit := bucket.HeartbeatTimeout
		if v.Unmounted {
			limit = min(limit, o.Restart)
		}
		// A version that writes no heartbeats may be running.
		noHeartbeats := v.Owner.Volume != "" && !v.Owner.WritesHeartbeats
		if v.Name == o.Self || v.Running || noHeartbeats || silence < limit {
			continue
		}
		add(status.SilentVolume{Name: v.Name, Node: v.Node, Since: time.Now().Add(-silence), Unmounted: v.Unmounted, Clone: v.Clone()})
	}
	return volumes
}

// A count of the pinned bytes reads the whole store. Every mount would repeat that work, so a store
// beyond one of these limits is left to `tierfs gc`.
const (
	maxCountedVolumes = 12
	maxCountRequests  = 400
	maxCountBytes     = 1 << 20 // of objects and of listed keys
)

var errTooLarge = errors.New("the store is too large for a mount to count")

// countPinned returns the usage of all volumes. It may fail with errTooLarge.
func countPinned(ctx context.Context, o catalog.Options, volumes int) (map[string]catalog.Usage, error) {
	if volumes > maxCountedVolumes {
		return nil, errTooLarge
	}
	o.Store = o.Store.WithStore(&objstore.Counting{Store: o.Store, MaxRequests: maxCountRequests, MaxBytes: maxCountBytes, Exceeded: errTooLarge})
	c, err := catalog.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	return c.Usage(ctx)
}
