//go:build nightly

package upload

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/upload/evict"
)

// keyed is what a producer has written at one offset.
type keyed struct {
	key       int
	tombstone bool
}

// tableModel has two replicas that clean independently, and the records that were produced.
type tableModel struct {
	*world
	rnd      *rand.Rand
	produced []keyed
	replicas []*table
	outage   atomic.Bool
	reached  uint64 // the highest end of a recovered log so far
	actions  []string
}

// Two replicas compact a partition at different times, with crashes inside swaps, outages, and no
// grace period. At every moment the store has a log that gives each key the value that it had at the
// log's end, and that end never moves back.
func TestCompactedModel(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(w *world) {
				m := &tableModel{world: w, rnd: rand.New(rand.NewPCG(seed, 1))}
				var share membership.Sharing
				if seed%2 == 0 {
					share = membership.Sharing{Group: "c", Prefix: "p", Wait: time.Minute, ClaimFor: time.Minute}
				}
				if seed%4 < 2 {
					w.opt.Retention.For = func(string) evict.Rule { return evict.Rule{Tiered: true, Size: evict.Unlimited} }
				}
				for node := range 1 + int(min(seed%3, 1)) {
					r := newTable(w, node+1, share, retention.Compaction{Upload: true, Evict: seed%4 < 2})
					defer r.crash()
					m.replicas = append(m.replicas, r)
				}
				m.run()
			})
		})
	}
}

func (m *tableModel) run() {
	m.store.SetHook(func(context.Context, string, string) error {
		if m.outage.Load() {
			return objstore.ErrTransient
		}
		return nil
	})
	for range 70 {
		m.step()
		m.after(time.Duration(m.rnd.IntN(4)*m.rnd.IntN(4)) * 5 * time.Second)
		m.check()
	}
	m.outage.Store(false)
	for _, r := range m.replicas {
		r.clean(len(r.steps))
	}
	m.after(20 * time.Minute)
	if l := m.check(); l.Next != uint64(len(m.produced)) || len(catalog.Losses(l.Findings())) > 0 {
		m.fail("in the end the log ends at %d of %d: %v", l.Next, len(m.produced), l.Findings())
	}
	for i, r := range m.replicas {
		if due, _ := r.v.Deletions.Due(time.Now(), 100); len(due) > 0 || len(r.v.Deletions.Pending()) > 0 {
			m.fail("replica %d has pending deletions", i)
		}
	}
	m.checkNoGarbage()
}

func (m *tableModel) fail(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(m.actions, "\n"))
}

func (m *tableModel) step() {
	i := m.rnd.IntN(len(m.replicas))
	r, action := m.replicas[i], ""
	switch n := m.rnd.IntN(20); {
	case n < 5:
		count := 1 + m.rnd.IntN(4)
		for range count {
			m.produced = append(m.produced, keyed{m.rnd.IntN(5), m.rnd.IntN(3) == 0})
		}
		for _, r := range m.replicas {
			r.roll(uint64(count))
		}
		action = fmt.Sprint("roll to ", len(m.produced))
	case n < 17:
		if len(r.steps) == 0 {
			r.planPass(m.survivors(r), func() int { return 1 + m.rnd.IntN(3) })
		}
		r.clean(1 + m.rnd.IntN(24))
		action = fmt.Sprint("clean towards ", r.segments, ", steps left: ", len(r.steps))
	case n < 18:
		r.crash()
		r.mount()
		action = "crash"
	default:
		m.outage.Store(!m.outage.Load() && n == 19)
		action = fmt.Sprint("outage ", m.outage.Load())
	}
	m.actions = append(m.actions, fmt.Sprintf("%s replica %d: %s", time.Now().Format(time.TimeOnly), i, action))
}

// survivors returns which records the next pass keeps: the last one of each key, unless that is a
// tombstone that an earlier pass has seen.
func (m *tableModel) survivors(r *table) func(uint64) bool {
	last, cleaned := map[int]uint64{}, r.cleaned
	for _, offset := range r.offsets() {
		last[m.produced[offset].key] = offset
	}
	return func(offset uint64) bool {
		record := m.produced[offset]
		return last[record.key] == offset && (!record.tombstone || offset >= cleaned)
	}
}

// values returns the offset of each key's value after the records at the given offsets.
func (m *tableModel) values(offsets []uint64) map[int]uint64 {
	values := map[int]uint64{}
	for _, offset := range offsets {
		if record := m.produced[offset]; record.tombstone {
			delete(values, record.key)
		} else {
			values[record.key] = offset
		}
	}
	return values
}

func (m *tableModel) check() *catalog.Reader {
	l, offsets := m.recovered(nil)
	var all []uint64
	for offset := range l.Next {
		all = append(all, offset)
	}
	if got, want := m.values(offsets), m.values(all); !maps.Equal(got, want) || !slices.IsSorted(offsets) {
		m.fail("the log up to %d has the offsets %v and the values %v, want %v", l.Next, offsets, got, want)
	}
	if l.Start != 0 || l.Next < m.reached {
		m.fail("the log has the offsets from %d to %d, and once reached %d", l.Start, l.Next, m.reached)
	}
	m.reached = l.Next
	for _, f := range catalog.Losses(l.Findings()) {
		if f.Kind != catalog.Gap || f.From != l.Next { // cleaned segments may precede their manifest
			m.fail("finding: %v", f)
		}
	}
	m.checkSidecars()
	return l
}

// checkSidecars checks that no upload has the sidecar files of another version of its segment.
func (m *tableModel) checkSidecars() {
	for _, key := range m.store.Keys() {
		stem, isLog := strings.CutSuffix(key, ".log")
		if !isLog {
			continue
		}
		log, _ := m.store.Bytes(key)
		side, _ := m.store.Bytes(stem + ".side")
		files, err := remote.ParseSidecar(side)
		var s tableSegment
		for word := range strings.FieldsSeq(strings.Trim(string(files[".txnindex"]), "[]")) {
			var offset uint64
			_, _ = fmt.Sscan(word, &offset) // the comparison below fails after an error
			s.offsets = append(s.offsets, offset)
		}
		if err != nil || !slices.Equal(log, s.log()) {
			m.fail("%s has the sidecar files of %v: %v", key, s.offsets, err)
		}
	}
}

// checkNoGarbage checks that the store has only the segments that the replicas have now.
func (m *tableModel) checkNoGarbage() {
	current := map[string]bool{}
	for _, r := range m.replicas {
		for _, s := range r.partition("t-0").Segments() {
			current[r.v.Table.ObjectKey(s)] = true
		}
	}
	for _, key := range m.store.Keys() {
		if strings.HasSuffix(key, ".log") && !current[key] {
			m.fail("%s is left in the store", key)
		}
	}
}
