package writebackguard

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/volume"
)

const (
	// refreshInterval bounds how long a reassignment to a single replica goes unnoticed.
	refreshInterval = 15 * time.Second
	// minBackoff is the first delay before an unknown partition is requested again. It doubles up to
	// refreshInterval.
	minBackoff     = 100 * time.Millisecond
	requestTimeout = 10 * time.Second
)

// A Monitor follows the replicas of a mounted volume's partitions. It begins without knowledge, so a
// saved report that has become wrong exposes no partition. Its methods are safe for concurrent use.
type Monitor struct {
	cluster *Cluster
	volume  *volume.Volume
	log     *slog.Logger

	mu         sync.RWMutex                     // a leaf lock; only Run changes partitions
	partitions map[*volume.Partition]knownState // the live ones; a recreated directory is a new key
}

type knownState struct {
	name   layout.Partition
	status status
}

// NewMonitor returns a monitor, without sending a request. The caller must call Run.
func NewMonitor(cluster *Cluster, volume *volume.Volume, log *slog.Logger) *Monitor {
	return &Monitor{cluster: cluster, volume: volume, log: log}
}

// Run requests the replicas of new partitions at once, and of all partitions in every
// refreshInterval, until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	watch := m.volume.Table.Watch()
	defer watch.Close()
	refresh := time.NewTicker(refreshInterval)
	defer refresh.Stop()

	retries := 0
	retry := time.After(0)
	for {
		all := false
		select {
		case <-ctx.Done():
			return
		case <-watch.C():
			if !slices.ContainsFunc(watch.Take(), m.hasComeOrGone) {
				continue
			}
			retries = 0
		case <-retry:
		case <-refresh.C:
			all = true
		}

		m.listPartitions()
		settled := m.update(ctx, all)

		retry = nil
		backoff := clock.Backoff(minBackoff, refreshInterval, retries)
		if !settled && backoff < refreshInterval {
			retry = time.After(backoff)
			retries++
		}
	}
}

func (m *Monitor) hasComeOrGone(p *volume.Partition) bool {
	_, isLive := livePartition(m.volume.Table.Broker(), p.Path())
	_, wasLive := m.partitions[p]
	return isLive != wasLive
}

// listPartitions adds the new partitions as unknown, and drops those that are no longer live.
func (m *Monitor) listPartitions() {
	next := map[*volume.Partition]knownState{}
	for _, p := range m.volume.Table.Partitions() {
		if name, isLive := livePartition(m.volume.Table.Broker(), p.Path()); isLive {
			next[p] = knownState{name, m.partitions[p].status}
		}
	}
	m.publish(next)
}

// update requests the unknown partitions, or all of them, and saves the result. It reports whether
// Kafka has responded about each.
func (m *Monitor) update(ctx context.Context, all bool) (settled bool) {
	wanted := map[*volume.Partition]layout.Partition{}
	for p, known := range m.partitions {
		if all || known.status == unknown {
			wanted[p] = known.name
		}
	}

	r, err := m.cluster.request(ctx, slices.Collect(maps.Values(wanted)), requestTimeout)
	if err != nil { // the cluster's watcher reports a connection that does not work
		m.log.Debug("cannot request the replicas of the partitions", "err", err)
		return false
	}

	settled = true
	next := maps.Clone(m.partitions)
	for p, name := range wanted {
		next[p] = knownState{name, r.of(name)}
		settled = settled && next[p].status != unknown
	}
	m.publish(next)
	m.save(r)
	return settled
}

// publish replaces the partitions, and makes the kernel announce the next write to each one that
// has just become exposed.
func (m *Monitor) publish(next map[*volume.Partition]knownState) {
	m.mu.Lock()
	previous := m.partitions
	m.partitions = next
	m.mu.Unlock()

	for p, now := range next {
		before, existed := previous[p]
		wasExposed := existed && before.status != replicated
		if now.status != replicated && !wasExposed {
			p.InvalidateActive()
		}
	}
}

// save records a report for the next mount. The cluster keeps its other broker, because the last
// broker of a shutdown sees none.
func (m *Monitor) save(r report) {
	saved := m.cluster.saved()
	next := backing.Replication{
		Cluster: r.Cluster, OtherBroker: saved.OtherBroker || r.hasOtherBroker(), Unreplicated: m.Unreplicated(),
	}
	if next == saved {
		return
	}

	if err := backing.WriteJSON(m.volume.Disk.State, backing.ReplicationFile, next); err != nil {
		m.log.Warn("cannot save the replication of the partitions for the next mount; retrying", "err", err)
	}
}

// Unreplicated returns the first partition by name for which Kafka has reported no second replica, or
// "" if there is none.
func (m *Monitor) Unreplicated() (first string) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	for _, known := range m.partitions {
		if known.status != unreplicated {
			continue
		}
		if name := nameOf(known.name); first == "" || name < first {
			first = name
		}
	}
	return first
}

// exposed reports whether a partition is live, and not known to have a second replica.
func (m *Monitor) exposed(p *volume.Partition) bool {
	m.mu.RLock()
	known, isListed := m.partitions[p]
	m.mu.RUnlock()
	if isListed {
		return known.status != replicated
	}

	_, isLive := livePartition(m.volume.Table.Broker(), p.Path())
	return isLive
}
