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
	// pollInterval is the time between two requests for the running brokers and the unsettled partitions. It is
	// also the time after which a request without a response exposes all partitions.
	pollInterval = time.Second
	// refreshInterval is the time between two requests for all partitions. It bounds how long a change goes
	// unnoticed that exposes a replicated partition while all brokers keep running.
	refreshInterval = 15 * time.Second
	requestTimeout  = 10 * time.Second
	// minBackoff is the delay after a failed request. It doubles up to refreshInterval.
	minBackoff = 100 * time.Millisecond
)

// A Monitor follows the replicas of a mounted volume's partitions. It begins without knowledge, so a
// saved report that has become wrong exposes no partition. Its methods are safe for concurrent use.
type Monitor struct {
	cluster *Cluster
	volume  *volume.Volume
	log     *slog.Logger
	guard   *Guard  // nil without the write-back cache
	brokers []int32 // those that were running at the last request for all partitions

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

// Run follows the replicas until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	defer m.cluster.Kafka.Disconnect()
	watch := m.volume.Table.Watch()
	defer watch.Close()
	refresh := time.NewTicker(refreshInterval)
	defer refresh.Stop()

	failures := 0
	poll := time.After(0)
	for {
		all := false
		select {
		case <-ctx.Done():
			return
		case <-watch.C():
			if !slices.ContainsFunc(watch.Take(), m.hasComeOrGone) {
				continue
			}
		case <-poll:
		case <-refresh.C:
			all = true
			m.cluster.Kafka.Disconnect() // a broker that has lost the controller reports old replicas
		}

		m.listPartitions()
		err := m.update(ctx, all)
		if err != nil { // the cluster's watcher reports a connection that does not work
			m.log.Debug("cannot request the replicas of the partitions", "err", err)
			m.forget()
			poll = time.After(clock.Backoff(minBackoff, refreshInterval, failures))
			failures++
			continue
		}

		failures = 0
		poll = nil
		if m.guard != nil || m.hasUnknown() {
			poll = time.After(pollInterval)
		}
	}
}

func (m *Monitor) hasUnknown() bool {
	for _, known := range m.partitions {
		if known.status == unknown {
			return true
		}
	}
	return false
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

// update requests the unsettled partitions, or all of them, and saves the result.
func (m *Monitor) update(ctx context.Context, all bool) error {
	wanted := map[*volume.Partition]layout.Partition{}
	for p, known := range m.partitions {
		if all || known.status.isUnsettled() {
			wanted[p] = known.name
		}
	}

	r, err := m.request(ctx, slices.Collect(maps.Values(wanted)))
	if err != nil {
		return err
	}

	switch {
	case all:
		m.brokers = r.Brokers
	case !slices.Equal(r.Brokers, m.brokers): // Kafka stops listing a broker once it has left the in-sync replicas
		return m.update(ctx, true)
	case len(wanted) == 0:
		return nil
	}

	next := maps.Clone(m.partitions)
	for p, name := range wanted {
		next[p] = knownState{name, r.of(name)}
	}
	m.publish(next)
	m.save(r)
	return nil
}

// request forgets the replicas if the response is late, because they may have changed meanwhile.
func (m *Monitor) request(ctx context.Context, partitions []layout.Partition) (r report, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		r, err = m.cluster.request(ctx, partitions, requestTimeout)
	}()

	select {
	case <-done:
	case <-time.After(pollInterval):
		m.forget()
		<-done
	}
	return r, err
}

// forget exposes all partitions until Kafka reports them again.
func (m *Monitor) forget() {
	next := maps.Clone(m.partitions)
	for p, known := range next {
		if !known.status.isExposed() {
			next[p] = knownState{known.name, unknown}
		}
	}
	m.publish(next)
}

// publish replaces the partitions, and tells the guard of each one that has just become exposed.
func (m *Monitor) publish(next map[*volume.Partition]knownState) {
	m.mu.Lock()
	previous := m.partitions
	m.partitions = next
	m.mu.Unlock()

	if m.guard == nil {
		return
	}
	for p, now := range next {
		before, existed := previous[p]
		wasExposed := existed && before.status.isExposed()
		if now.status.isExposed() && !wasExposed {
			m.guard.protect(p)
		}
	}
}

// save records a report for the next mount. The cluster keeps its other broker, because the last
// broker of a shutdown sees none.
func (m *Monitor) save(r report) {
	saved := m.cluster.saved()
	next := backing.Replication{
		Cluster: r.Cluster, OtherBroker: saved.OtherBroker || r.hasOtherBroker(), Unreplicated: m.first(fragile),
	}
	if next == saved {
		return
	}

	if err := backing.WriteJSON(m.volume.Disk.State, backing.ReplicationFile, next); err != nil {
		m.log.Warn("cannot save the replication of the partitions for the next mount; retrying", "err", err)
	}
}

// Guarded returns the first partition by name for which Kafka has reported a reason to flush each write,
// or "" if there is none. The partition is fragile if a new mount would write through because of it.
// Otherwise it has no other in-sync replica at the moment.
func (m *Monitor) Guarded() (partition string, isFragile bool) {
	if partition := m.first(fragile); partition != "" {
		return partition, true
	}
	return m.first(alone), false
}

// first returns the first partition by name that has a status, or "".
func (m *Monitor) first(s status) (first string) {
	m.mu.RLock()
	defer m.mu.RUnlock()

	for _, known := range m.partitions {
		if known.status != s {
			continue
		}
		if name := nameOf(known.name); first == "" || name < first {
			first = name
		}
	}
	return first
}

// exposed reports whether a partition is live, and not known to have another in-sync replica.
func (m *Monitor) exposed(p *volume.Partition) bool {
	m.mu.RLock()
	known, isListed := m.partitions[p]
	m.mu.RUnlock()
	if isListed {
		return known.status.isExposed()
	}

	_, isLive := livePartition(m.volume.Table.Broker(), p.Path())
	return isLive
}
