package disaster

import (
	"math/rand/v2"
	"time"
)

// clockErrors are the amounts by which a broker's clock can be wrong, in either direction.
var clockErrors = []time.Duration{90 * time.Second, 2 * time.Hour, 9 * 24 * time.Hour, 20 * 365 * 24 * time.Hour}

// wrongClocks makes the clocks of brokers step, in half of the seeds. The store's clock is right. The
// oracle ignores all this, except that a history may last longer.
type wrongClocks struct {
	random  *rand.Rand // separate from the scenario's, so that a seed keeps its other events
	enabled bool
	// oldPoints is set if the recovery points have the date of a clock that is ahead, as those of 0.7.0.
	oldPoints bool
	// startedWrong and wasAhead excuse a longer history if both are set. A mount that has never seen the
	// two clocks agree cannot tell which is right, and keeps the history by the later one.
	startedWrong, wasAhead bool
}

func newWrongClocks(seed uint64) wrongClocks {
	random := rand.New(rand.NewPCG(seed, 0xc10c))
	return wrongClocks{random: random, enabled: random.IntN(2) == 0, oldPoints: random.IntN(2) == 0}
}

// stepClock may make the clock of a broker wrong, or correct it. It precedes each event.
func (w *world) stepClock() {
	random := w.clocks.random
	if !w.clocks.enabled || random.IntN(2) == 0 {
		return
	}

	b := w.brokers[random.IntN(len(w.brokers))]
	var ahead time.Duration
	if b.machine.Ahead() == 0 {
		ahead = clockErrors[random.IntN(len(clockErrors))] * time.Duration(1-2*random.IntN(2))
	}
	w.setClock(b, ahead)
}

func (w *world) setClock(b *broker, ahead time.Duration) {
	if ahead != b.machine.Ahead() {
		w.note("the clock of %s is ahead by %s", b.name, ahead)
		b.machine.Set(ahead)
		w.clocks.wasAhead = w.clocks.wasAhead || ahead > 0
	}
}

// pointDate returns the date that a running broker gives a recovery point.
func (b *broker) pointDate() time.Time {
	if ahead := b.machine.Ahead(); b.w.clocks.oldPoints && ahead > 0 {
		return time.Now().Add(ahead)
	}
	return b.volume.Clock.Now()
}
