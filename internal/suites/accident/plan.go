package accident

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// A Plan is all that a run depends on. It has either an accident or a control.
type Plan struct {
	seed      uint64 // of the random ids and the store's latencies in the simulation
	replicas  int
	backup    backupMode
	writes    writeMode
	valueSize int // of each record
	evicted   int // how many segments of each log are evicted

	// These apply only in the simulation.
	slow bool // the store can respond between two steps of an action
	long bool // a deletion takes more than ten minutes, in which the housekeeping and the recovery test run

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
	sequel      sequel
	choice      int // selects a position in a file, or one of several files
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

// sequel is what follows an accident instead of ordinary operation. Only fixed plans have one.
type sequel string

const (
	// Kafka writes the log start offsets once a minute, so it can delete a topic before it has written them
	// after an election.
	deletedAtOnce sequel = "deleted after the election"
	deletedLater  sequel = "deleted after a later election"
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

// Enumerate returns a plan for each combination of an action, a target, a moment and a restart, and for
// each control with each mode of the backup. The seed draws the other dimensions. What it draws for a
// combination does not depend on the other rows of the tables.
func Enumerate(seed uint64) (plans []Plan) {
	for _, action := range actions {
		for _, target := range targets {
			for _, a := range combinations(action, target) {
				plans = append(plans, drawAccident(seed, a))
			}
		}
	}

	for _, c := range controls {
		for _, backup := range []backupMode{withBackup, noHistory, noBackup} {
			p, _ := drawWorld(bubble.Hash(seed, c.name, backup))
			p.backup = backup
			p.setControl(c)
			plans = append(plans, p)
		}
	}
	return plans
}

// Sample returns one in n plans, beginning with the one that first selects.
func Sample(plans []Plan, n int, first uint64) (sample []Plan) {
	for i := int(first % uint64(n)); i < len(plans); i += n {
		sample = append(sample, plans[i])
	}
	return sample
}

// combinations returns the accidents with an action and a target, without their drawn dimensions.
func combinations(action *action, target *target) (all []accident) {
	for _, m := range []moment{running, stopped, unmounted} {
		for _, r := range []restart{noRestart, cleanRestart, killed, fullRecovery} {
			isVisible := !target.hidden || m == unmounted
			isDown := m != running
			if action.on&target.kind != 0 && isVisible && (!isDown || r != noRestart) {
				all = append(all, accident{action: action, target: target, moment: m, restart: r})
			}
		}
	}
	return all
}

// drawWorld returns a plan without an accident or a control, and the generator for its other dimensions. The
// values that cost the most CPU time are the rarest.
func drawWorld(seed uint64) (Plan, *rand.Rand) {
	r := rand.New(rand.NewPCG(seed, 0))
	return Plan{
		seed:      seed,
		replicas:  oneOf(r, 1, 1, 1, 1, 3),
		backup:    oneOf(r, withBackup, withBackup, noBackup),
		writes:    oneOf(r, writeback, through),
		valueSize: oneOf(r, 100, 100, 100, 100, 1500, 1500, 1500, 12_000),
		evicted:   oneOf(r, 0, 2),
		slow:      oneOf(r, false, true),
		long:      r.IntN(64) == 0,

		evictCompacted: oneOf(r, false, true),
	}, r
}

func drawAccident(seed uint64, a accident) Plan {
	p, r := drawWorld(bubble.Hash(seed, a.name()))
	p.compacted = oneOf(r, true, false, false, false)
	a.state = oneOf(r, active, sealed, uploaded, uploaded, evicted, evicted)
	a.allReplicas = oneOf(r, true, false, false, false)
	a.choice = r.IntN(1 << 20)
	p.setAccident(a)
	return p
}

func (a *accident) name() string {
	parts := []string{a.action.name, a.target.name, string(a.moment), string(a.restart)}
	if a.sequel != "" {
		parts = append(parts, string(a.sequel))
	}
	return strings.Join(parts, ": ")
}

// Name names the plan's combination or control.
func (p Plan) Name() string {
	if p.control != nil {
		return fmt.Sprintf("control: %s: %s", p.control.name, p.backup)
	}
	return p.accident.name()
}

// NeedsHost reports whether the plan cannot run in the simulation.
func (p Plan) NeedsHost() bool { return p.control != nil && p.control.needsHost }

// NeedsRoot reports whether even the simulation of the plan needs root.
func (p Plan) NeedsRoot() bool { return p.accident != nil && p.accident.action.needsRoot() }

// setAccident adds an accident, and adjusts the plan so that a segment has the accident's state.
func (p *Plan) setAccident(a accident) {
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
func (p *Plan) setControl(c *control) {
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
func (p Plan) uploadsAll() bool { return !p.compacted || p.backup != noBackup || p.evictCompacted }

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// String describes the plan in one line.
func (p Plan) String() string {
	world := fmt.Sprintf("%s, %s, %d evicted, values of %d bytes", p.backup, p.writes, p.evicted, p.valueSize)
	if p.slow {
		world += ", slow"
	}
	if p.long {
		world += ", long"
	}
	if p.compacted {
		world += fmt.Sprint(", compacted, evict_compacted = ", p.evictCompacted)
	}
	if p.control != nil {
		return fmt.Sprintf("control: %s (%d replicas, %s)", p.control.name, p.replicas, world)
	}

	a, victims := p.accident, 1
	if a.allReplicas {
		victims = p.replicas
	}
	return fmt.Sprintf("%s (segment %d %s, choice %d, %d of %d replicas, %s)", p.Name(), a.segment, a.state, a.choice, victims, p.replicas, world)
}
