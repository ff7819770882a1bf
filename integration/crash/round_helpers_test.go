//go:build system

package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// needsNewMount reports whether no takeover reaches a point. A takeover leaves the tombstone of a remote segment
// in place, because it may be the inode of an open file.
func (p point) needsNewMount() bool { return p.step() == "boot:unbury" }

// tally counts the kills of each point.
type tally struct {
	mu    sync.Mutex
	kills map[string]int
	want  map[string]bool
}

// expect notes points that have to be reached.
func (t *tally) expect(points []point) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range points {
		if p != "" {
			t.want[p.name()] = true
		}
	}
}

func (t *tally) add(p point) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kills[p.name()]++
}

// report prints the kills of each point, and fails for one that was not reached.
func (t *tally) report(test *testing.T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	total := 0
	var text strings.Builder
	for _, p := range slices.Sorted(maps.Keys(t.want)) {
		fmt.Fprintf(&text, "%6d %s\n", t.kills[p], p)
		total += t.kills[p]
		if t.kills[p] < rounds() {
			test.Errorf("%s: %d kills, should be %d", p, t.kills[p], rounds())
		}
	}
	test.Logf("kills at each point:\n%s%6d in all, at %d points", text.String(), total, len(t.want))
}

// killStart mounts with a crash point armed. The daemon may die before or after the mount appears.
func (v *volume) killStart(p point) error {
	from := v.daemon.Log().Len()
	v.order(p.order(crash))
	process, err := v.daemon.Launch()
	if err == nil {
		err = v.died(process, from, p.name())
	}
	v.order()
	return err
}

// restart mounts with nothing armed, over a dead mount if there is one.
func (v *volume) restart() error {
	v.order()
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	return v.daemon.Start(ctx)
}

// round kills once at each point of a group. It then waits out the grace periods and compares the
// store with the remaining segments.
func (v *volume) round(g group, round int, count *tally) {
	v.t.Helper()
	var kills []kill
	for _, s := range g.scenarios {
		kills = append(kills, s.kills()...)
	}
	if v.verb == die {
		kills = slices.DeleteFunc(kills, func(k kill) bool { return k.then.needsNewMount() })
	}
	var all []*partition
	parts := map[kill]*partition{}
	for _, k := range kills {
		p := v.newPartition(k.scenario.finds.prefix())
		parts[k] = p
		all = append(all, p)
	}
	v.prepare(kills, parts)
	for _, k := range kills {
		if v.verb == die {
			v.takeover(k, parts[k], round)
		} else {
			v.kill(k, parts[k], round)
		}
		if k.at != "" {
			count.add(k.at)
		}
		if k.then != "" {
			count.add(k.then)
		}
	}
	v.awaitIdle("after the kills")
	for _, p := range all {
		if p.placed() {
			v.must(p.deleteTopic())
		}
	}
	v.awaitIdle("after the topics were deleted")
}

// prepare puts the partitions into their scenarios' initial states.
func (v *volume) prepare(kills []kill, parts map[kill]*partition) {
	v.t.Helper()
	for _, k := range kills {
		if k.scenario.finds != none {
			v.must(parts[k].fill())
		}
	}
	for _, k := range kills {
		if k.scenario.finds != none {
			v.must(parts[k].awaitUploaded())
		}
	}
	out, err := v.daemon.Do(v.ctx, "evict", "--all", "--topic", remote.prefix()+"*", v.daemon.Mountpoint())
	v.must(err)
	for _, k := range kills {
		if p := parts[k]; k.scenario.finds == remote && !(v.isRemote(p.log(0)) && v.isRemote(p.log(1))) {
			v.t.Fatalf("%s was not evicted: %s", p.dir, out)
		}
	}
}

// kill runs one scenario until it crashes, mounts again, and verifies the volume.
func (v *volume) kill(k kill, p *partition, round int) {
	v.t.Helper()
	fail := func(err error) {
		if err != nil {
			v.t.Fatalf("%v, round %d: %v\nbelow: %v", k, round, err, v.backingNames(p))
		}
	}
	if k.scenario.before != nil {
		fail(k.scenario.before(v, p))
	}
	v.death = v.crashing()
	v.startLoad(k.scenario.quiet)
	process, from := v.daemon.Process(), v.daemon.Log().Len()
	if k.scenario.run == nil {
		fail(v.daemon.Kill())
	} else {
		ended := make(chan error, 1)
		go func() { ended <- k.scenario.run(v, p, k.at, round) }()
		fail(v.died(process, from, k.at.name()))
		if err := <-ended; err != nil && !v.explainedByDeath(err) {
			fail(err)
		}
	}
	fail(errors.Join(v.stopLoad()...))
	if k.then != "" {
		fail(v.killStart(k.then))
	}
	fail(v.restart())
	v.compareAll(fmt.Sprintf("%v, round %d", k, round))
	v.afterwards(k, p, fail)
	v.check(fmt.Sprintf("%v, round %d:", k, round))
}

// afterwards completes the operations that a kill interrupted.
func (v *volume) afterwards(k kill, p *partition, fail func(error)) {
	if k.scenario.damages {
		fail(v.repairFirst(p))
	}
	if k.scenario.after != nil {
		fail(k.scenario.after(v, p))
	}
	if p.placed() {
		fail(p.recover())
	}
	for i := range loadPartitions {
		fail((&partition{v: v, dir: fmt.Sprintf("load-%d", i)}).recover())
	}
}

// repairFirst checks that the first segment still has its marker, and that the status reports the
// segment if it has changed. `tierfs evict` must then put the original bytes back.
func (v *volume) repairFirst(p *partition) error {
	path := p.log(0)
	if !v.isUploaded(path) && !v.isRemote(path) {
		return fmt.Errorf("%s has lost its marker", path)
	}

	original, _, _, _ := content(p.baseOffsets[0], 2)
	if now, _ := v.ledger.of(path); !bytes.Equal(now, original) {
		err := v.eventually("the report of the damage", func() (bool, error) {
			s, err := v.daemon.Status(v.ctx)
			return len(s.Damaged) == 1 && s.Damaged[0].Partition == p.dir, err
		})
		if err != nil {
			return err
		}
	}

	evict := func() error {
		_, err := v.daemon.Do(v.ctx, "evict", "--topic", p.topic, v.daemon.Mountpoint())
		return err
	}
	if err := v.ledger.do("repair "+path, evict, outcome{path: exactly(original)}); err != nil {
		return err
	}
	return v.same(path)
}

func (v *volume) backingNames(p *partition) []string {
	names, _ := filepath.Glob(v.backingPath(p.dir) + "*/*")
	return names
}

// Modes of writing.
const (
	through   = "through"
	writeback = "writeback"
)
