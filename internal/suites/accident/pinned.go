package accident

import (
	"slices"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// A knownFault is a fault of tierfs that the enumeration has found, and that is not fixed yet. Unlike an
// exception, it covers only the plans that it names, with the draws of seed 0. Each of them must still have
// exactly its violations, so a fix has to remove the row.
type knownFault struct {
	cause string
	plans map[string][]violation
}

var knownFaults = []knownFault{
	{
		cause: "a broker that has started without its segments counts as having raised the log start",
		plans: map[string][]violation{
			"symlink in its place: all files of the partition: unmounted: killed and recovering all segments": {startsLate},
		},
	},
	{
		cause: "a damaged leader-epoch-checkpoint that is well-formed decides which records belong to the log",
		plans: map[string][]violation{
			"flip a bit of a record: all files of the partition: broker running: no restart":          {lost, readsDamage},
			"flip a bit of a record: all files of the partition: broker running: clean restart":       {lost},
			"flip a bit of a leader epoch: all files of the partition: broker stopped: clean restart": {overclaimed, silent},
		},
	},
	{
		cause: "no checksum covers the ids in meta.properties",
		plans: map[string][]violation{
			"flip a bit of a leader epoch: meta.properties: unmounted: killed": {overclaimed},
		},
	},
	{
		cause: "a partition without a readable identity holds back the deletions of other partitions",
		plans: map[string][]violation{
			"truncate its files: partition directory: unmounted: killed": {stalled},
		},
	},
	{
		cause: "restore --older cannot tell a removed segment from one that the broker has discarded since",
		plans: map[string][]violation{
			"shred and remove: all files of the partition: broker running: no restart": {revivedBatch},
		},
	},
}

// pinned returns the violations that a known fault causes in a plan, and their cause.
func pinned(p Plan) (violations []violation, cause string) {
	if p.seed != bubble.Hash(0, p.Name()) {
		return nil, ""
	}
	for _, fault := range knownFaults {
		if violations := fault.plans[p.Name()]; violations != nil {
			return violations, fault.cause
		}
	}
	return nil, ""
}

// isPinned reports whether a known fault causes a violation in this plan, and records that it has occurred.
func (w *world) isPinned(v violation) bool {
	violations, _ := pinned(w.plan)
	if !slices.Contains(violations, v) {
		return false
	}
	w.pinnedSeen = append(w.pinnedSeen, v)
	return true
}

// checkPinned fails the test if a pinned violation has not occurred.
func (w *world) checkPinned() {
	violations, cause := pinned(w.plan)
	for _, v := range violations {
		if !slices.Contains(w.pinnedSeen, v) {
			w.t.Errorf("%s: pinned.go expects %q, because %s; remove that if the fault is fixed", w.plan, v, cause)
		}
	}
}
