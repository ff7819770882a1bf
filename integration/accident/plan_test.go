//go:build system

package accident

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// A plan is all that a seed decides. It has either an accident or a control.
type plan struct {
	seed      uint64
	replicas  int
	backup    backupMode
	writes    writeMode
	valueSize int // of each record
	evicted   int // how many segments of each log are evicted

	compacted      bool // the topic's cleanup.policy; before an accident, the cleaner leaves gaps
	evictCompacted bool // the setting of that name

	accident *accident
	control  *control
}

type accident struct {
	action      *action
	target      *target
	moment      moment
	restart     restart
	state       state // of the segment that the target belongs to
	segment     int   // its position in the log
	allReplicas bool  // the accident happens on every broker, and not only on the first
	choice      int   // selects a position in a file, or one of several files
}

type backupMode string

const (
	noBackup   backupMode = "no backup"
	withBackup backupMode = "backup"
	// noHistory keeps nothing that the broker has removed. Only controls use it.
	noHistory backupMode = "backup without history"
)

// writeMode is the setting mount.writes.
type writeMode string

const (
	through   writeMode = "through"
	writeback writeMode = "writeback"
)

type moment string

const (
	running   moment = "broker running"
	stopped   moment = "broker stopped"
	unmounted moment = "unmounted"
)

// restart says how the broker ends, which is after the accident if it runs then.
type restart string

const (
	noRestart    restart = "no restart"
	cleanRestart restart = "clean restart"
	killed       restart = "killed"
	fullRecovery restart = "killed and recovering all segments"
)

type state string

const (
	active   state = "active"
	sealed   state = "sealed" // and not uploaded
	uploaded state = "uploaded"
	evicted  state = "evicted"
)

// Each log begins with these segments, of which the last is active and half full.
const (
	segmentsPerLog    = 6
	lastSealed        = segmentsPerLog - 2
	batchesPerSegment = 6
	recordsPerBatch   = 4
	recordsPerSegment = batchesPerSegment * recordsPerBatch
)

// These are the reciprocals of the share of seeds that draw a control, and of the share of accidents that
// strike a compacted topic.
const (
	controlShare   = 6
	compactedShare = 4
)

func drawPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{
		seed:      seed,
		replicas:  oneOf(r, 1, 1, 3),
		backup:    oneOf(r, withBackup, withBackup, noBackup),
		writes:    oneOf(r, writeback, through),
		valueSize: oneOf(r, 100, 1500, 12_000),
		evicted:   oneOf(r, 0, 2),

		evictCompacted: oneOf(r, false, true),
	}
	if r.IntN(controlShare) == 0 {
		p.backup = oneOf(r, withBackup, noHistory, noBackup)
		p.setControl(oneOf(r, controls...))
		return p
	}

	p.compacted = r.IntN(compactedShare) == 0
	p.setAccident(drawAccident(r))
	return p
}

func drawAccident(r *rand.Rand) accident {
	a := accident{
		moment:      oneOf(r, running, stopped, unmounted),
		restart:     oneOf(r, cleanRestart, cleanRestart, killed, fullRecovery),
		state:       oneOf(r, active, sealed, uploaded, uploaded, evicted, evicted),
		allReplicas: r.IntN(4) == 0,
		choice:      r.IntN(1 << 20),
	}
	if a.moment == running && r.IntN(2) == 0 {
		a.restart = noRestart
	}

	var possible []*target
	for _, t := range targets {
		if t.hidden && a.moment != unmounted {
			continue
		}
		possible = append(possible, slices.Repeat([]*target{t}, t.weight)...)
	}
	a.target = oneOf(r, possible...)
	a.action = oneOf(r, slices.DeleteFunc(slices.Clone(actions), func(c *action) bool { return c.on&a.target.kind == 0 })...)
	return a
}

// setAccident adds an accident, and adjusts the plan so that a segment has the accident's state.
func (p *plan) setAccident(a accident) {
	switch a.state {
	case evicted:
		p.evicted = 2
		a.segment = a.choice % p.evicted
	case uploaded:
		a.segment = p.evicted + a.choice%(lastSealed+1-p.evicted)
	case sealed:
		a.segment = lastSealed
	case active:
		a.segment = lastSealed + 1
	}
	a.allReplicas = a.allReplicas || p.replicas == 1
	p.accident = &a

	// By default, a compacted topic is uploaded only for the backup, and is not evicted.
	needsSetting := p.backup == noBackup || p.evicted > 0
	p.evictCompacted = p.compacted && (p.evictCompacted || needsSetting)
}

// setControl adds a control, and adjusts the plan to what it needs.
func (p *plan) setControl(c *control) {
	p.control = c
	p.replicas = max(p.replicas, c.replicas)
	p.compacted = c.compacted
	p.evictCompacted = p.evictCompacted && c.compacted
	if c.adjust != nil {
		c.adjust(p)
	}

	knowsPolicy := p.backup != noBackup
	if p.compacted && knowsPolicy && !p.evictCompacted {
		p.evicted = 0
	}
}

// uploadsAll reports whether the mounts upload the topic even after its cleaner has run.
func (p plan) uploadsAll() bool { return !p.compacted || p.backup != noBackup || p.evictCompacted }

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// String describes the plan in one line.
func (p plan) String() string {
	world := fmt.Sprintf("%s, %s, %d evicted, values of %d bytes", p.backup, p.writes, p.evicted, p.valueSize)
	if p.compacted {
		world += fmt.Sprint(", compacted, evict_compacted = ", p.evictCompacted)
	}
	if p.control != nil {
		return fmt.Sprintf("seed %d: control: %s (%d replicas, %s)", p.seed, p.control.name, p.replicas, world)
	}

	a, victims := p.accident, 1
	if a.allReplicas {
		victims = p.replicas
	}
	return fmt.Sprintf("seed %d: %s: %s (segment %d %s, %s, %s, %d of %d replicas, %s)",
		p.seed, a.action.name, a.target.name, a.segment, a.state, a.moment, a.restart, victims, p.replicas, world)
}
