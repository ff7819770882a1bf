//go:build system

package crash

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// These are the verbs of the orders (crash-point instructions) that kill.
const (
	crash = "crash" // kills the daemon and the supervisor, and thus the mount
	die   = "die"   // kills only the daemon, so that a successor takes over
)

// death is an expected exit of the daemon at a crash point.
type death struct {
	happened <-chan struct{} // closed when the daemon has died or the wait has timed out
	err      error           // why the death is invalid; set before came is closed
	end      int             // length of the log when the last daemon died
}

func (d *death) hasHappened() bool {
	select {
	case <-d.happened:
		return true
	default:
		return false
	}
}

// crashing expects the next orders to kill the mount.
func (v *volume) crashing() *death {
	return &death{happened: v.daemon.Process().Done()}
}

// dying expects one daemon after another to die at each of the points. It then disarms all points,
// so that the last successor survives. The later points are reached during startup, too quickly to
// arm them then, so they are armed immediately.
func (v *volume) dying(points ...point) *death {
	v.orderMu.Lock()
	v.spent, v.standing = false, nil
	for _, p := range points[1:] {
		v.standing = append(v.standing, p.order(die))
	}
	v.orderMu.Unlock()
	came := make(chan struct{})
	d := &death{happened: came}
	process, from := v.daemon.Process(), v.daemon.Log().Len()
	go func() {
		defer close(came)
		d.err = v.watch(process, from, points)
		d.end = v.daemon.Log().Len()
		v.orderMu.Lock()
		v.spent, v.standing = true, nil
		err := v.writeOrders(nil)
		v.orderMu.Unlock()
		d.err = errors.Join(d.err, err)
	}()
	return d
}

func (v *volume) watch(process *child.Process, from int, points []point) error {
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	for i, p := range points {
		if i == 0 && p == "" { // killed externally
			continue
		}
		if err := v.daemon.Log().Await(ctx, process, from, crashingAt(p)); err != nil {
			return fmt.Errorf("%s was not reached: %w", p, err)
		}
	}
	return nil
}

func crashingAt(p point) string { return "crashing at " + p.name() + "\n" }

// takeover runs one scenario until the daemon alone dies. The mount's users must not notice.
func (v *volume) takeover(k kill, p *partition, round int) {
	v.t.Helper()
	fail := func(err error) {
		v.t.Helper()
		if err != nil {
			v.t.Fatalf("%v, round %d: %v\nbelow: %v", k, round, err, v.backingNames(p))
		}
	}
	if k.scenario.before != nil {
		fail(k.scenario.before(v, p))
	}
	open, err := v.openSegments(k, p)
	fail(err)
	points := []point{k.at}
	if k.then != "" {
		points = append(points, k.then)
	}
	from := v.daemon.Log().Len()
	v.death = v.dying(points...)
	v.startLoad(k.scenario.quiet)
	ended := make(chan error, 1)
	if k.scenario.run == nil {
		v.order()
		_, err := v.daemon.KillRole(daemon.Serves)
		ended <- err
	} else {
		go func() { ended <- k.scenario.run(v, p, k.at, round) }()
	}
	<-v.death.happened
	fail(v.death.err)
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	fail(v.daemon.Log().Await(ctx, v.daemon.Process(), v.death.end, "took the mount over"))
	select {
	case err := <-ended:
		fail(err)
	case <-ctx.Done():
		fail(errors.New("the operation does not end"))
	}
	fail(v.load.continues())
	fail(open.stillWork())
	fail(errors.Join(v.stopLoad()...))
	fail(v.ledger.requireCertain())
	fail(v.loggedErrors(from, k.scenario.expectedError()))
	v.compareUnder(fmt.Sprintf("%v, round %d", k, round), p.topic+"-0", "load-")
	fail(open.close())
	v.afterwards(k, p, fail)
	v.check(fmt.Sprintf("%v, round %d:", k, round))
}

// damageLog is part of the error message about a damaged segment.
const damageLog = "a segment differs from its object"

// expectedError returns part of the error message that the daemon may log, or "".
func (s *scenario) expectedError() string {
	if s.damages {
		return damageLog
	}
	return s.wantLog
}

// loggedErrors returns the errors that the daemons have logged, except for expected ones and the
// supervisor's reports of their deaths.
func (v *volume) loggedErrors(from int, right string) error {
	for line := range strings.Lines(v.daemon.Log().Text()[from:]) {
		if strings.Contains(line, "level=ERROR") && !strings.Contains(line, "the daemon died") && (right == "" || !strings.Contains(line, right)) {
			return fmt.Errorf("tierfs said: %s", line)
		}
	}
	return nil
}

// continues waits until each broker of the load has begun and completed another write.
func (l *load) continues() error {
	var from [loadPartitions]int64
	for i := range from {
		from[i] = l.done[i].Load()
	}
	err := wait.Until(l.v.ctx, func() (bool, error) {
		advanced := true
		for i := range from {
			advanced = advanced && l.done[i].Load() >= from[i]+2
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		return advanced, errors.Join(l.failed...)
	})
	if errors.Is(err, wait.ErrTimeout) {
		return fmt.Errorf("the load does not continue: %w", err)
	}
	return err
}
