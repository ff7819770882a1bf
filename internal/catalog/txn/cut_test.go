package txn

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// cluster runs transactional producers, one batch at a time.
type cluster struct {
	random    *rand.Rand
	logs      [][]batch
	producers []*producer
}

type batch struct {
	kafka.Header
	of *work
}

// work is one transaction.
type work struct {
	outcome  kafka.Role // Member until the first marker
	unmarked []int      // the partitions that have its records, and no marker yet
	records  int
}

type producer struct {
	id          int64
	epoch       int16
	reusesEpoch bool
	current     *work
}

// step writes the next batch of some producer.
func (c *cluster) step() {
	p := c.producers[c.random.IntN(len(c.producers))]
	if p.current == nil {
		p.current = &work{outcome: kafka.Member}
	}
	w := p.current
	if w.outcome == kafka.Member && w.records > 0 && c.random.IntN(3) == 0 {
		w.outcome = []kafka.Role{kafka.Commit, kafka.Commit, kafka.Commit, kafka.Abort}[c.random.IntN(4)]
		if !p.reusesEpoch {
			p.epoch++
		}
	}

	number := c.random.IntN(len(c.logs))
	if w.outcome == kafka.Member {
		w.records++
		w.unmarked = append(w.unmarked, number)
	} else {
		number = w.unmarked[c.random.IntN(len(w.unmarked))]
		w.unmarked = slices.DeleteFunc(w.unmarked, func(n int) bool { return n == number })
	}
	offset := uint64(len(c.logs[number]))
	h := kafka.Header{First: offset, Last: offset, Role: w.outcome, ProducerID: p.id, ProducerEpoch: p.epoch}
	c.logs[number] = append(c.logs[number], batch{h, w})
	if len(w.unmarked) == 0 {
		p.current = nil
	}
}

// read returns the ends of the logs, between whose readings the producers continue.
func (c *cluster) read(skew int) []uint64 {
	ends := make([]uint64, len(c.logs))
	for _, number := range c.random.Perm(len(c.logs)) {
		for range c.random.IntN(skew) {
			c.step()
		}
		ends[number] = uint64(len(c.logs[number]))
	}
	return ends
}

// point reads a recovery point as its writer does.
func (c *cluster) point(skew int) (windows []*Window) {
	from, targets := c.read(skew), c.read(skew)
	for number, target := range targets {
		isOpen := func(b batch) bool { return slices.Contains(b.of.unmarked, number) }
		for slices.ContainsFunc(c.logs[number][:target], isOpen) {
			c.step()
		}
	}

	settled, ends := c.read(skew), c.read(skew)
	for number, log := range c.logs {
		w := &Window{From: from[number], Settled: settled[number], End: ends[number]}
		w.Begin(nil)
		for _, b := range log[:w.End] {
			w.Add(b.Header)
		}
		windows = append(windows, w)
	}
	return windows
}

// visible counts the records of each transaction that a read_committed consumer gets if the logs end there.
func (c *cluster) visible(windows []*Window, endOf func(*Window) uint64) map[*work]int {
	records := map[*work]int{}
	for number, w := range windows {
		log := c.logs[number][:endOf(w)]
		for _, b := range log {
			marked := slices.ContainsFunc(log, func(m batch) bool { return m.of == b.of && m.Role != kafka.Member })
			committed := marked && b.of.outcome == kafka.Commit
			if b.Role == kafka.Member && (committed || (!marked && w.Keeps(b.ProducerID, endOf(w)))) {
				records[b.of]++
			}
		}
	}
	return records
}

func TestCutKeepsWholeTransactions(t *testing.T) {
	random := seedtest.Rand(t)
	var shortened, oldDecided, oldUndecided int
	for round := range 20_000 {
		c := &cluster{random: random, logs: make([][]batch, 1+random.IntN(4))}
		hasOldClients := round%2 == 0
		for id := range int64(1 + random.IntN(3)) {
			c.producers = append(c.producers, &producer{id: id, reusesEpoch: hasOldClients && (id == 0 || random.IntN(2) == 0)})
		}
		c.read(8)
		windows := c.point(1 + random.IntN(8))
		for range 100 { // the outcomes and the remaining records of the open transactions
			c.step()
		}

		Cut(windows)
		isUndecided := slices.ContainsFunc(windows, func(w *Window) bool { return w.Undecided })
		switch {
		case isUndecided && !hasOldClients:
			t.Fatalf("round %d: a transaction with its own epoch is undecided", round)
		case isUndecided:
			oldUndecided++
			continue
		case hasOldClients:
			oldDecided++
		}
		if slices.ContainsFunc(windows, func(w *Window) bool { return w.Allowed() < w.End }) {
			shortened++
		}

		anywhere := map[*Window]uint64{}
		for _, w := range windows {
			anywhere[w] = w.Needed() + random.Uint64N(w.Allowed()-w.Needed()+1)
		}
		visible := c.visible(windows, func(w *Window) uint64 { return anywhere[w] })
		for w, n := range visible {
			if n != w.records || w.outcome != kafka.Commit {
				t.Fatalf("round %d: a consumer gets %d records of %+v", round, n, w)
			}
		}
		for number, w := range windows { // the groups' offsets rely on these
			for _, b := range c.logs[number][:w.From] {
				if b.of.outcome == kafka.Commit && visible[b.of] == 0 {
					t.Fatalf("round %d: a transaction that had begun before the point is dropped", round)
				}
			}
		}
	}
	if min(shortened, oldDecided, oldUndecided) < 500 {
		t.Errorf("too few cases: %d shortened, and with old clients %d decided and %d undecided", shortened, oldDecided, oldUndecided)
	}
}
