package backup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
)

// progress compares Kafka's list of partitions with what the store is known to have. The list alone
// decides which partitions count, so a partition that the rounds never reach is behind, whatever the
// cause. Records are dated by the backup's own clock, because producers choose their timestamps.
type progress struct {
	mu     sync.Mutex
	logs   map[string]*marks // by partition name
	listed time.Time         // when the list was last read, or else when the backup was created
	unread error             // why the last attempt to read it has failed, or nil

	// inherited is the backlog that an earlier daemon has left. It dates the records that this one has
	// seen in its first list, at the time first.
	inherited backing.Backlog
	first     time.Time
}

// marks is the progress of one partition.
type marks struct {
	topicID string    // empty until a round has read it
	absent  time.Time // since when the rounds have found no directory, or zero
	stored  uint64    // the first offset that is not known to be in the store
	pruned  uint64    // the offsets before this one have no mark, because they are old and were stored
	list    []mark    // ascending
}

// A mark says that the high watermark had reached next at a time.
type mark struct {
	next uint64
	at   time.Time
}

// maxMarks bounds the marks of a partition during an outage.
const maxMarks = 32

// doubtAfter is how long the list counts as current, and how long it may name a partition that has no
// directory. It is well above the period of [Backup.watch] plus [abandonedAfter].
const doubtAfter = time.Minute

// observe notes a result of [Volume.Watermarks].
func (p *progress) observe(watermarks map[string]uint64, err error, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unread = err
	if err != nil {
		return
	}

	p.listed = now
	p.first = cmp.Or(p.first, now)
	for name, watermark := range watermarks {
		m := p.of(name)
		if watermark < m.highest() { // the log was truncated or recreated, and only a round can tell which
			m.lower(watermark)
			m.setStored(0, now)
		}
		m.raise(watermark, now)
	}
	maps.DeleteFunc(p.logs, func(name string, _ *marks) bool {
		_, listed := watermarks[name]
		return !listed
	})
}

// of returns the marks of a partition, and adds them if it has none. The caller holds mu.
func (p *progress) of(name string) *marks {
	if p.logs[name] == nil {
		p.logs[name] = &marks{}
	}
	return p.logs[name]
}

// highest returns the last high watermark.
func (m *marks) highest() uint64 {
	if len(m.list) == 0 {
		return m.pruned
	}
	return max(m.pruned, m.list[len(m.list)-1].next)
}

func (m *marks) raise(watermark uint64, now time.Time) {
	if watermark <= m.highest() {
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

// track notes what a round has found on the disk.
func (p *progress) track(logs []Log, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()

	found := make(map[string]bool, len(logs))
	for _, l := range logs {
		if l.Off {
			continue
		}
		found[l.Name] = true
		m := p.of(l.Name)
		if l.Err == nil {
			if m.topicID != "" && m.topicID != l.TopicID {
				*m = marks{}
			}
			m.topicID = l.TopicID
		}
		m.absent = time.Time{}
		m.raise(l.Watermark, now)
		m.stored = max(m.stored, l.Uploaded)
	}

	for name, m := range p.logs {
		if found[name] {
			continue
		}
		m.absent = cmp.Or(m.absent, now)
		if now.Sub(m.absent) >= doubtAfter { // the store treats the replica as removed, and will drop it
			m.setStored(0, m.absent)
		}
	}
}

// setStored notes the first offset of a partition that is not in the store. It drops the marks that
// are stored and not after the time old.
func (p *progress) setStored(name string, offset uint64, now, old time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()

	m := p.of(name)
	m.setStored(offset, now)
	for len(m.list) > 0 && m.list[0].next <= offset && !m.list[0].at.After(old) {
		m.pruned = m.list[0].next
		m.list = m.list[1:]
	}
}

func (m *marks) setStored(offset uint64, now time.Time) {
	m.stored = offset
	if offset >= m.pruned {
		return
	}

	// The copy that was counted has disappeared.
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

// watermarkAt returns the high watermark that a partition had at a time.
func (p *progress) watermarkAt(name string, t time.Time) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.of(name)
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

var errAbsent = errors.New("the broker has this partition, but the log directory has no such directory that tierfs can back up; " +
	"see docs/reference/problems.md#backup-behind")

// lag returns [Status.Age] and [Status.Oldest], and the cause if only the comparison shows one.
func (p *progress) lag(now time.Time) (age time.Duration, partition string, cause error) {
	oldest := p.oldest()
	p.mu.Lock()
	defer p.mu.Unlock()

	if oldest.Partition != "" {
		age = max(0, now.Sub(oldest.Since))
	}
	m := p.logs[oldest.Partition]
	if m != nil && !m.absent.IsZero() && now.Sub(m.absent) >= doubtAfter {
		cause = fmt.Errorf("%s: %w", oldest.Partition, errAbsent)
	}

	// The broker may have committed any record since the list was read.
	unknownFor := now.Sub(p.listed)
	unknown := p.unread != nil || unknownFor > doubtAfter
	if unknown && unknownFor > age {
		return unknownFor, "", p.unread
	}
	return age, oldest.Partition, cmp.Or(p.unread, cause)
}
