package attach

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// Whether a recovery point can decide the transactions of a client before KIP-890 depends on the moment at which
// it was read. Everything in a plan depends on the point, so each earlier point gets a plan of its own.

// errTooEarly ends the search for an earlier point.
var errTooEarly = errors.New("no earlier recovery point is within the announced loss")

// generate is like [Generate], but continues the work of earlier plans with the same selection. It
// ignores the topics in done, which maps their names in the target to their source clusters.
func generate(ctx context.Context, target Target, o Options, done map[string]string) (*Proposal, error) {
	newest, err := generateOnce(ctx, target, o, done)
	if err != nil || len(done) > 0 { // an interrupted run has chosen the point
		return newest, err
	}

	for last := newest; !last.undecided.IsZero(); {
		o.before = last.undecided.Truncate(time.Millisecond).Add(-1) // as a listing dates the point
		earlier, err := generateOnce(ctx, target, o, done)
		if err != nil || !earlier.undecided.Before(last.undecided) { // the newest plan reports its transactions
			return newest, ctx.Err()
		}

		if earlier.undecided.IsZero() && earlier.shortfalls() <= newest.shortfalls() {
			earlier.Plan.OffsetNotes = append(earlier.Plan.OffsetNotes, "the later recovery points cannot decide all transactions")
			return earlier, nil
		}
		last = earlier
	}
	return newest, nil
}

func (p *Proposal) shortfalls() int { return len(p.LeftOut) + len(p.Plan.Incomplete) }

// checkEarlier fails with errTooEarly if the search has gone beyond the announced loss. p may be nil.
func (g *generator) checkEarlier(ctx context.Context, p *clusterstate.Point) error {
	if !g.before.IsZero() && (p == nil || g.stored.Lag(ctx, p, g.At, g.sources()) > 0) {
		return errTooEarly
	}
	return nil
}
