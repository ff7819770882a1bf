package backup_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// model drives a cluster with random events. The truth is w.log, whose batches are all committed.
type model struct {
	*world
	random         *rand.Rand
	start          int             // the first batch that DeleteRecords has left
	committed      map[string]bool // every batch that was ever committed
	quietIntervals int             // intervals since the last event that the bound does not cover
	lengths        []int           // of w.log, in each of those intervals
}

// TestModel checks after every round that all stored batches were committed and have their packs, and
// after every interval that the batches that are three intervals old are in the store.
func TestModel(t *testing.T) {
	for seed := range uint64(scale(6, 64)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{world: newWorld(t, 3), random: rand.New(rand.NewPCG(seed, 0)), committed: map[string]bool{}}
			if seed%2 == 1 {
				m.useSummaries()
			}
			for range 150 {
				m.interval()
			}
		})
	}
}

func (m *model) chance(oneIn int) bool { return m.random.IntN(oneIn) == 0 }

// serves reports whether a node is a running replica with all committed batches.
func (m *model) serves(n *node) bool {
	return !n.down && n.part() != nil && n.part().Watermark == uint64(2*len(m.log))
}

func (m *model) interval() {
	for _, n := range m.nodes[1:] { // the first node stays a running replica
		m.disturb(n)
	}
	if m.chance(40) && len(m.log) > m.start { // an unclean election
		m.log, m.epoch, m.quietIntervals = m.log[:m.start+m.random.IntN(len(m.log)-m.start)], m.epoch+1, 0
		m.fetch(m.nodes[0])
		m.produce()
	}
	for range m.random.IntN(4) {
		m.produce()
	}
	if m.chance(60) && len(m.log) > 0 {
		m.start = max(m.start, m.random.IntN(len(m.log)))
	}
	for i, n := range m.nodes {
		if !n.down && n.part() != nil && (i == 0 || !m.chance(5)) {
			m.fetch(n)
		}
	}
	m.lengths = append(m.lengths, len(m.log))
	m.quietIntervals++
	m.now = m.now.Add(interval)
	for _, n := range m.nodes {
		if !n.down {
			m.round(n)
		}
	}
	m.checkBound()
}

func (m *model) produce() {
	b := newBatch(uint64(2*len(m.log)), m.epoch, fmt.Append(nil, m.random.Uint64()))
	m.log, m.committed[string(b)] = append(m.log, b), true
}

func (m *model) disturb(n *node) {
	switch {
	case m.chance(25):
		n.down = !n.down
		if !n.down {
			m.restart(n, nil)
		}
	case n.down:
	case m.chance(40):
		m.restart(n, nil)
	case n.part() == nil && m.chance(10):
		n.Create(name, "t1", uint64(2*m.start))
	case n.part() != nil && m.chance(80):
		delete(n.Partitions, name)
		m.quietIntervals = 0 // its uploaded segments go with it
	}
}

// fetch brings a replica up to date. It may roll and upload a segment, and leaves an uncommitted batch.
func (m *model) fetch(n *node) {
	p := n.part()
	common := p.Start
	for common < min(p.Watermark, uint64(2*len(m.log))) && p.Epochs.At(common) == int32(binary.BigEndian.Uint32(m.log[common/2][12:])) {
		common += 2
	}
	p.Truncate(common)
	for _, b := range m.log[common/2:] {
		p.Append(b)
	}
	p.Watermark, p.Start = p.End, uint64(2*m.start)
	if m.chance(70) {
		p.Roll()
	}
	if m.chance(5) {
		p.Uploaded = p.Active().Base
	}
	p.Append(newBatch(p.End, m.epoch, []byte("uncommitted")))
	p.Active().Dirty = m.random.IntN(len(p.Active().Data))
}

// round runs a round in which the store may fail requests, before or after their effect.
func (m *model) round(n *node) {
	faulty := m.chance(30)
	if faulty {
		failAt := m.random.Uint64() & m.random.Uint64()
		hook := func(_ context.Context, op, key string) error {
			if failAt>>((len(op)+len(key))%64)&1 == 1 {
				return errDown
			}
			return nil
		}
		m.quietIntervals = 0
		if m.chance(2) {
			m.store.SetHook(hook)
		} else {
			m.store.SetAfter(hook)
		}
	}
	if err := n.Round(m.Context()); !faulty {
		m.must(err)
		m.must(n.ComparePeers(m.Context()))
	}
	m.store.SetHook(nil)
	m.store.SetAfter(nil)
	for _, p := range m.index(n).Partitions {
		for base, b := range m.batches(n, p) {
			if !m.committed[string(b)] || (base >= p.Start && p.Epochs.At(base) != int32(binary.BigEndian.Uint32(b[12:]))) {
				m.Fatalf("%s: the batch at offset %d was not committed, or is not on the lineage %v", n.ID.Name, base, p.Epochs)
			}
		}
	}
}

func (m *model) checkBound() {
	if m.quietIntervals < 4 {
		return
	}
	stored := make([]bool, len(m.log))
	for _, n := range m.nodes {
		for _, p := range m.index(n).Partitions {
			pieces := m.batches(n, p)
			for i, b := range m.log {
				uploaded := p.Removed.IsZero() && uint64(2*i) < p.Uploaded && p.Epochs.At(uint64(2*i)) == int32(binary.BigEndian.Uint32(b[12:]))
				stored[i] = stored[i] || uploaded || bytes.Equal(pieces[uint64(2*i)], b)
			}
		}
	}
	due := m.lengths[len(m.lengths)-3]
	if i := slices.Index(stored[min(m.start, due):due], false); i >= 0 {
		m.Fatalf("in interval %d, batch %d of %d is in no store", len(m.lengths), m.start+i, len(m.log))
	}
	for _, n := range m.nodes {
		if s := n.Status(); m.serves(n) && s.Age > 3*time.Minute {
			m.Fatalf("%s: %+v", n.ID.Name, s)
		}
	}
}
