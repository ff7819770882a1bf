//go:build system

package crash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// state is the initial state of a scenario's partition.
type state int

const (
	none     state = iota // no directory yet
	uploaded              // each sealed segment is both local and in the store
	remote                // sealed segments are evicted
)

// prefix begins the names of the topics of a state.
func (s state) prefix() string { return []string{"none", "uploaded", "remote"}[s] }

// point is a crash point: the name of a step, with ":done" appended for the step's end and "@N" for
// the Nth pass.
type point string

func (p point) step() string {
	name, _, _ := strings.Cut(string(p), "@")
	return strings.TrimSuffix(name, ":done")
}

// name is the point without the number of the pass.
func (p point) name() string {
	name, _, _ := strings.Cut(string(p), "@")
	return name
}

// order returns the instruction that kills at p. The verb "crash" kills the daemon and the
// supervisor, and "die" only the daemon.
func (p point) order(verb string) string {
	if strings.Contains(string(p), "@") {
		return verb + " " + string(p)
	}
	return verb + " " + string(p) + "@1"
}

// around are the points before and after each of the steps.
func around(steps []string) []point {
	var out []point
	for _, s := range steps {
		name, count, again := strings.Cut(s, "@")
		if again {
			count = "@" + count
		}
		out = append(out, point(name+count), point(name+":done"+count))
	}
	return out
}

// scenario is an operation and the steps that it reaches. The daemon is killed before and after
// each step.
type scenario struct {
	name  string
	finds state
	steps []string
	// boot maps a crash point of the operation to the steps that recovery then reaches. The daemon
	// is killed at those too.
	boot map[point][]string
	// quiet is set if the load must not reach the same steps.
	quiet bool
	// before, if set, prepares the scenario while no point is armed. It may leave the daemon
	// stopped, to be restarted with the point armed.
	before func(v *volume, p *partition) error
	// after, if set, completes the interrupted operation while no point is armed.
	after func(v *volume, p *partition) error
	// wantLog is part of an error message that the daemon is expected to log.
	wantLog string
	// damages is set if the scenario may leave the first segment different from its object, which
	// must then stay, and repair the segment.
	damages bool
	// closed is set if the scenario requires that the broker does not have the first segment open.
	closed bool
	// run performs the operation and arms the crash point. round counts the kills at a point, to
	// select variants. If run is nil, the scenario is only the startup.
	run func(v *volume, p *partition, armed point, round int) error
}

// kill is one crash, optionally followed by a second crash during recovery.
type kill struct {
	scenario *scenario
	at, then point
}

func (k kill) String() string {
	if k.then == "" {
		return fmt.Sprintf("%s/%s", k.scenario.name, k.at)
	}
	return fmt.Sprintf("%s/%s/%s", k.scenario.name, k.at, k.then)
}

// kills are all of a scenario's.
func (s *scenario) kills() []kill {
	var out []kill
	for _, at := range around(s.steps) {
		out = append(out, kill{s, at, ""})
	}
	for at, steps := range s.boot {
		for _, then := range around(steps) {
			out = append(out, kill{s, at, then})
		}
	}
	return out
}

// allPoints are the points of the whole matrix.
func allPoints() []point {
	out := around(slices.Concat(firstMountSteps, fullSteps, sharingSteps, keepingSteps, expiringSteps, tailSteps, attachSteps))
	for _, g := range groups() {
		out = append(out, g.points()...)
	}
	return out
}

func (g group) points() (out []point) {
	for _, s := range g.scenarios {
		for _, k := range s.kills() {
			out = append(out, k.at, k.then)
		}
	}
	return out
}

// simple wraps an operation that does not need to pause the daemon.
func simple(run func(v *volume, p *partition, round int) error) func(*volume, *partition, point, int) error {
	return func(v *volume, p *partition, armed point, round int) error {
		v.order(armed.order(v.verb))
		return run(v, p, round)
	}
}

// pausedAt pauses the daemon at a point that begin reaches, and then calls cutIn. cutIn either kills
// the daemon or lets it continue to its crash point.
func pausedAt(at string, begin func(v *volume, p *partition) (done func(), err error), interrupt func(v *volume, p *partition, round int) error) func(*volume, *partition, point, int) error {
	return func(v *volume, p *partition, armed point, round int) error {
		from := v.daemon.Log().Len()
		v.order("hold "+at, armed.order(v.verb))
		done, err := begin(v, p)
		if err != nil {
			return err
		}
		defer done()
		if err := v.awaitPaused(at, from); err != nil {
			return err
		}
		err = interrupt(v, p, round)
		v.order(armed.order(v.verb))
		<-v.death.happened
		return err
	}
}

// awaitPaused waits until the daemon is paused at a point. It fails if the daemon dies.
func (v *volume) awaitPaused(at string, from int) error {
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	death := v.death
	go func() {
		select {
		case <-death.happened:
			cancel()
		case <-ctx.Done():
		}
	}()
	return v.daemon.Log().Await(ctx, v.daemon.Process(), from, "holding at "+at+"\n")
}

// evict runs `tierfs evict` for a partition. A failure caused by the daemon's death is not an
// error.
func evict(v *volume, p *partition, _ int) error {
	_, err := v.daemon.Run(v.ctx, "evict", "--all", "--topic", p.topic, v.daemon.Mountpoint())
	return err
}

// evictAll is an eviction that has to succeed.
func evictAll(v *volume, p *partition) error {
	_, err := v.daemon.Do(v.ctx, "evict", "--all", "--topic", p.topic, v.daemon.Mountpoint())
	return err
}

// evicting begins an eviction.
func evicting(v *volume, p *partition) (done func(), err error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = evict(v, p, 0)
	}()
	return func() { <-ended }, nil
}

// startRehydration starts to rehydrate the first segment.
func startRehydration(v *volume, p *partition) (done func(), err error) { return v.dirty(p.log(0)) }

// The operations on the first segment.

func touchFirst(v *volume, p *partition, round int) error { return v.touch(p.log(0), byte(round)) }

func emptyFirst(v *volume, p *partition, _ int) error { return v.truncate(p.log(0), 0) }

func unlinkFirst(v *volume, p *partition, _ int) error { return v.unlink(p.log(0)) }

func unlinkFirstOfDeletedTopic(v *volume, p *partition, round int) error {
	if err := p.markDeleted(); err != nil {
		return err
	}
	return unlinkFirst(v, p, round)
}

func linkFirst(v *volume, p *partition) error { return v.link(p.log(0), p.log(0)+".backup") }

// truncateFirst truncates the first segment, as a follower does if its leader's log is shorter.
func truncateFirst(v *volume, p *partition, round int) error {
	if err := v.truncate(p.index(0), 0); err != nil {
		return err
	}
	return shortenFirst(v, p, round)
}

// shortenFirst removes the last batch of the first segment.
func shortenFirst(v *volume, p *partition, _ int) error {
	_, _, _, ends := content(p.baseOffsets[0], 2)
	return v.truncate(p.log(0), ends[0])
}

// removeLater makes the first segment the last one, as a broker does before it truncates a segment.
func removeLater(_ *volume, p *partition) error { return p.deleteAfter(0) }

// asLast runs an operation after removeLater.
func asLast(run func(*volume, *partition, int) error) func(*volume, *partition, int) error {
	return func(v *volume, p *partition, round int) error {
		if err := removeLater(v, p); err != nil {
			return err
		}
		return run(v, p, round)
	}
}

func deleteFirst(v *volume, p *partition, _ int) error { return p.deleteSegment(p.baseOffsets[0]) }

func renameFirst(v *volume, p *partition, _ int) error {
	return v.rename(p.log(0), p.log(0)+".deleted")
}

// replacement returns the path of the file that replaces the first segment. It has the same batches
// with another leader epoch.
func (p *partition) replacement() string { return p.log(0) + ".new" }

func putReplacement(v *volume, p *partition) error {
	b, _, _, _ := content(p.baseOffsets[0], 2)
	b[epochAt+3] = 7
	return v.put(p.replacement(), b)
}

func putReplacementOfLast(v *volume, p *partition) error {
	return errors.Join(removeLater(v, p), putReplacement(v, p))
}

func replaceFirst(v *volume, p *partition, _ int) error { return v.rename(p.replacement(), p.log(0)) }

// inRotation runs one of the operations, another one in each round.
func inRotation(runs ...func(*volume, *partition, int) error) func(*volume, *partition, int) error {
	return func(v *volume, p *partition, round int) error { return runs[round%len(runs)](v, p, round) }
}

// setAside renames a partition's segment away and puts a local one in its place.
func setAside(v *volume, p *partition) error {
	if err := v.rename(p.log(0), p.log(0)+".deleted"); err != nil {
		return err
	}
	b, _, _, _ := content(p.baseOffsets[0], 2)
	b[epochAt+3] = 9
	return v.put(p.log(0), b)
}

// withoutObject runs an operation while the first segment's object is missing from the store, until
// the operation is about to be rolled back. A retry finds the object.
func withoutObject(run func(*volume, *partition, int) error) func(*volume, *partition, point, int) error {
	const taken = "rehydrate:empty"
	return func(v *volume, p *partition, armed point, round int) error {
		object, err := p.object(0)
		if err != nil {
			return err
		}
		kept := v.store.Root + "/../kept-" + strconv.Itoa(round)
		if err := os.Rename(object, kept); err != nil {
			return err
		}
		from := v.daemon.Log().Len()
		v.order("hold " + taken)
		ended := make(chan error, 1)
		go func() { ended <- run(v, p, round) }()
		err = errors.Join(v.awaitPaused(taken, from), os.Rename(kept, object))
		now := point(armed.name()) // the first pass since the orders were changed
		if now == taken {
			now += "@0" // the pass that is paused there
		}
		v.order(now.order(v.verb))
		return errors.Join(err, <-ended)
	}
}
