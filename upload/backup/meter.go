package backup

import (
	"sync"

	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
)

// meter estimates the ingest of the partitions that this volume uploads. A backup that is behind has
// not read the newest records, so the meter multiplies the advance of each high watermark by the size
// of the records that were read last.
type meter struct {
	mu         sync.Mutex         // guards the fields below
	limit      status.Limit       // what the rounds wait for; none while the backup is idle
	recordSize map[string]float64 // by partition of the last round; 0 if none of its records was read
	anySize    float64            // replaces an unknown record size
	watermarks map[string]uint64  // of the previous sample
	written    int64
}

func (m *meter) setLimit(limit status.Limit) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = limit
}

// track selects the partitions whose ingest counts.
func (m *meter) track(tasks []task) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sizes := make(map[string]float64, len(tasks))
	for _, t := range tasks {
		sizes[t.rep.Name] = m.recordSize[t.rep.Name]
	}
	m.recordSize = sizes
}

// noteRead records the size of a partition's records.
func (m *meter) noteRead(name string, bytes int64, offsets uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, tracked := m.recordSize[name]; tracked {
		m.anySize = float64(bytes) / float64(max(offsets, 1))
		m.recordSize[name] = m.anySize
	}
}

// Flow returns a sample without Sent, which only the store can count. The sample has a limit only if
// the backup is uploading, and more than two intervals behind.
func (b *Backup) Flow() flow.Sample {
	if b.Status().Age <= 2*b.opt.Interval {
		return flow.Sample{}
	}
	watermarks, err := b.opt.Volume.Watermarks()
	if err != nil { // the next round reports it
		return flow.Sample{}
	}
	m := &b.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, size := range m.recordSize {
		if size == 0 {
			size = m.anySize
		}
		if before, known := m.watermarks[name]; known && watermarks[name] > before {
			m.written += int64(float64(watermarks[name]-before) * size)
		}
	}
	m.watermarks = watermarks
	return flow.Sample{Limit: m.limit, Written: m.written, Due: m.written}
}
