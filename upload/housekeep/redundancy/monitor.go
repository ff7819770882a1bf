// Package redundancy measures how many copies of a log the store contains.
//
// Replicas share an object only if their segments have the same bytes. Once their segment
// boundaries have diverged, each replica uploads its own segments. The package detects this from
// the store alone: it lists the keys of a partition's recent segments and counts the uploads that
// overlap this volume's own. A replica that lags or is in its stagger delay has uploaded nothing
// different, so it never counts. The uploads of a replica that Kafka has removed count for the ratio,
// but are no divergence. The package only reads.
package redundancy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// PartitionsPerPass limits the requests of a pass. It applies separately to the partitions that
	// are known to have diverged and to all others.
	PartitionsPerPass = 16
	// settledSegments is how many of a partition's latest settled segments are measured.
	settledSegments = 16
	// settleTime is how long the other replicas may need to upload a segment. Younger segments are
	// measured in addition to the settled ones, up to maxSegments in total.
	settleTime  = 2 * share.StaggerWindow
	maxSegments = 128
)

// Report is the result of the latest measurement of each partition.
type Report struct {
	// Ratio is the bytes stored per byte of recent shared segments, or 0 if none were measured.
	Ratio    float64
	Diverged []status.Diverged // sorted by partition
}

// Monitor measures the partitions of a volume in rotation. The zero value is ready to use. Report
// may be called at any time, and Pass by one goroutine at a time.
type Monitor struct {
	passes  uint64
	results map[*volume.Partition]result

	mu     sync.Mutex
	report Report
}

// result is a measurement and the number of the pass that made it.
type result struct {
	measurement
	pass uint64
}

// Report returns the latest results without a request to the store.
func (m *Monitor) Report() Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.report
}

// Pass measures the partitions with the oldest results. It stops at the first error. A volume that
// is alone in its group makes no requests.
func (m *Monitor) Pass(ctx context.Context, store *bucket.Bucket, v *volume.Volume) error {
	var partitions []*volume.Partition
	if v.Member.GroupName() != "" {
		partitions = slices.DeleteFunc(v.Table.Partitions(), func(p *volume.Partition) bool {
			// The replicas of a compacted partition always differ. A listing under a truncated name
			// also has the uploads of other partitions.
			return p.Reason() != "" || p.Compacted() || bucket.Truncated(p.Path())
		})
	}
	m.rotate(partitions)
	defer m.summarize()

	name, others := v.Owner.Identity().Name, v.Member.Others()
	alone := len(others) == 0
	mt := meter{store: store, volume: name, members: append(others, name), manifests: map[string]map[string]string{}}
	measured := map[bool]int{} // by whether the partition had diverged
	for _, p := range partitions {
		diverged := m.results[p].cause != ""
		if measured[diverged] == PartitionsPerPass {
			continue
		}
		own := recentSegments(v, p, time.Now())
		if len(own) > 0 {
			measured[diverged]++
		}
		r := result{measurement{logBytes: own.bytes(), storedBytes: own.bytes()}, m.passes}
		if len(own) > 0 && !alone {
			var err error
			r.measurement, err = mt.measure(ctx, p.Path(), own)
			if err != nil {
				m.results[p] = result{m.results[p].measurement, m.passes} // the others go first next time
				return fmt.Errorf("measure the copies of %s: %w", p.Path(), err)
			}
		}
		m.results[p] = r
	}
	return nil
}

// rotate begins a pass. It drops the results of all other partitions, and sorts the given ones by
// the age of their results.
func (m *Monitor) rotate(partitions []*volume.Partition) {
	m.passes++
	results := make(map[*volume.Partition]result, len(partitions))
	for _, p := range partitions {
		results[p] = m.results[p]
	}
	m.results = results
	slices.SortStableFunc(partitions, func(a, b *volume.Partition) int {
		return cmp.Compare(results[a].pass, results[b].pass)
	})
}

// summarize publishes the results.
func (m *Monitor) summarize() {
	var (
		report Report
		total  measurement
	)
	for p, r := range m.results {
		total.logBytes += r.logBytes
		total.storedBytes += r.storedBytes
		if r.cause != "" {
			report.Diverged = append(report.Diverged, status.Diverged{
				Partition: p.Path(), Ratio: r.ratio(), Cause: string(r.cause), Volume: r.outlier,
			})
		}
	}
	report.Ratio = total.ratio()
	slices.SortFunc(report.Diverged, func(a, b status.Diverged) int { return cmp.Compare(a.Partition, b.Partition) })
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report = report
}

// recentSegments returns the latest segments of a partition that are in shared objects.
func recentSegments(v *volume.Volume, p *volume.Partition, now time.Time) (own window) {
	settled := 0
	for _, s := range slices.Backward(p.Segments()) {
		if settled == settledSegments || len(own) == maxSegments {
			break
		}
		key := v.Table.ObjectKey(s)
		if key == "" || !s.Record.Shared() || bucket.SharedDirOf(key) == "" {
			continue
		}
		if len(own) > 0 && partitionPrefix(key) != partitionPrefix(own[0].key) {
			break // older segments belong to another group
		}
		own = append(own, ownSegment{s.Record, key})
		if _, last := v.Table.RecordTimes(s); now.Sub(last).Abs() >= settleTime {
			settled++
		}
	}
	slices.Reverse(own)
	return own
}
