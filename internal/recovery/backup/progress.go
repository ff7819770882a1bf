package backup

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/format/backing"
)

// progress tracks when the backup first saw each committed record, by its own clock. The records'
// timestamps are useless for this, because producers choose them.
type progress struct {
	mu   sync.Mutex
	logs map[string]*marks // by partition name

	// inherited is the backlog that an earlier daemon has left. It dates the records that this one has
	// seen in its first round, at the time first.
	inherited backing.Backlog
	first     time.Time
}

// marks is the progress of one partition.
type marks struct {
	topicID string
	stored  uint64 // the first offset that is not known to be in the store
	pruned  uint64 // the offsets before this one have no mark, because they are old and were stored
	list    []mark // ascending
}

// A mark says that the high watermark had reached next at a time.
type mark struct {
	next uint64
	at   time.Time
}

// maxMarks bounds the marks of a partition during an outage.
const maxMarks = 32

// observe notes the high watermarks of the known partitions.
func (p *progress) observe(watermarks map[string]uint64, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, m := range p.logs {
		m.raise(watermarks[name], now)
	}
}

func (m *marks) raise(watermark uint64, now time.Time) {
	if n := len(m.list); watermark <= m.pruned || (n > 0 && watermark <= m.list[n-1].next) {
		return
	}
	for len(m.list) == maxMarks && m.list[0].next <= m.stored {
		m.pruned = m.list[0].next
		m.list = m.list[1:]
	}
	if len(m.list) == maxMarks { // join pairs, so that no record looks younger than it is
		for i := range maxMarks / 2 {
			m.list[i] = mark{m.list[2*i+1].next, m.list[2*i].at}
		}
		m.list = m.list[:maxMarks/2]
	}
	m.list = append(m.list, mark{watermark, now})
}

// lower forgets the offsets at and after a high watermark, which falls when the log is truncated.
func (m *marks) lower(watermark uint64) {
	m.pruned = min(m.pruned, watermark)
	if i := slices.IndexFunc(m.list, func(k mark) bool { return k.next >= watermark }); i >= 0 {
		m.list[i].next = watermark
		m.list = m.list[:i+1]
	}
}

// track makes logs the known partitions, and notes their high watermarks.
func (p *progress) track(logs []Log, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.first = cmp.Or(p.first, now)
	known := make(map[string]bool, len(logs))
	for _, l := range logs {
		if l.Off {
			continue
		}
		m := p.logs[l.Name]
		if m == nil || (l.Err == nil && m.topicID != l.TopicID) {
			m = &marks{topicID: l.TopicID}
			p.logs[l.Name] = m
		}
		m.lower(l.Watermark)
		m.raise(l.Watermark, now)
		known[l.Name] = true
		m.stored = max(m.stored, l.Uploaded)
	}
	maps.DeleteFunc(p.logs, func(name string, _ *marks) bool { return !known[name] })
}

// setStored notes the first offset of a partition that is not in the store. It drops the marks that
// are stored and not after the time old.
func (p *progress) setStored(name string, offset uint64, now, old time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.logs[name]
	m.stored = offset
	if offset < m.pruned { // the copy that was counted has disappeared
		at := now
		if len(m.list) > 0 && m.list[0].at.Before(now) {
			at = m.list[0].at
		}
		if len(m.list) == maxMarks {
			m.list[0].at = at
		} else {
			m.list = slices.Insert(m.list, 0, mark{m.pruned, at})
		}
		m.pruned = offset
	}
	for len(m.list) > 0 && m.list[0].next <= offset && !m.list[0].at.After(old) {
		m.pruned = m.list[0].next
		m.list = m.list[1:]
	}
}

// watermarkAt returns the high watermark that a partition had at a time.
func (p *progress) watermarkAt(name string, t time.Time) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.logs[name]
	watermark := m.pruned
	for _, k := range m.list {
		if !k.at.After(t) {
			watermark = k.next
		}
	}
	return watermark
}

// oldest returns when the oldest record that is not stored was first seen, and its partition. The
// result is zero if there is no such record.
func (p *progress) oldest() (b backing.Backlog) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.first.IsZero() {
		return p.inherited
	}

	for name, m := range p.logs {
		i := slices.IndexFunc(m.list, func(k mark) bool { return k.next > m.stored })
		if i < 0 {
			continue
		}
		at := m.list[i].at
		if at.Equal(p.first) && p.inherited.Partition != "" {
			if name == p.inherited.Partition {
				return p.inherited
			}
			at = p.inherited.Since
		}
		if b.Partition == "" || at.Before(b.Since) || (at.Equal(b.Since) && name < b.Partition) {
			b = backing.Backlog{Since: at, Partition: name}
		}
	}
	return b
}
