package accident

import (
	"slices"
	"strings"
)

// An exception is a kind of accident that tierfs cannot survive. Each has a row in the table
// "What the store cannot save" of docs/reference/repairs.md.
type exception struct {
	limit   string // why
	allows  []violation
	applies func(p Plan, a *accident) bool
}

var exceptions = []exception{
	{
		limit:  "without a new size or mtime, only the comparison before the eviction finds a change",
		allows: []violation{unreported, unrepaired},
		applies: func(_ Plan, a *accident) bool {
			return a.action.name == "flip a bit and restore the mtime" && a.moment == unmounted
		},
	},
	{
		limit:  "valid batches with the right offsets count as the broker's, unless a marker contradicts them",
		allows: []violation{lost, lostEnd, silent, wrong},
		applies: func(_ Plan, a *accident) bool {
			return a.action.name == "cp another partition's segment over it" && a.hitsUnmarked()
		},
	},
	{
		limit:  "no checksum covers a leader epoch, so an upload with a damaged one conflicts with the good upload",
		allows: []violation{lost, lostEnd},
		applies: func(_ Plan, a *accident) bool {
			return a.action.name == "flip a bit of a leader epoch" && a.hitsUnmarked()
		},
	},
	{
		limit:  "no checksum covers a base offset, and a broker that starts on the batch adopts its offsets",
		allows: []violation{lost, lostEnd, silent, wrong},
		applies: func(_ Plan, a *accident) bool {
			return strings.HasSuffix(a.action.name, " base offset") && a.hitsActive() && a.allReplicas && a.restart != noRestart
		},
	},
	{
		limit:  "whole batches that a compacted log loses before their upload look like the log cleaner's work, also to Kafka",
		allows: []violation{silent},
		applies: func(p Plan, a *accident) bool {
			shortens := []string{"truncate to 0", "truncate between batches", "copytruncate", "rename and create"}
			removes := []string{"rename", "shred and remove"}
			removesBatches := slices.Contains(shortens, a.action.name) || (slices.Contains(removes, a.action.name) && a.moment == unmounted)
			return p.compacted && removesBatches && a.hitsUnmarked()
		},
	},
	{
		limit:   "a running broker may have mapped a valid index, so the repair does not shorten it",
		allows:  []violation{grownIndex},
		applies: func(_ Plan, a *accident) bool { return a.action.name == "extend with zeros" },
	},
	{
		limit:  "a segment cannot be uploaded while a directory has the name of its marker",
		allows: []violation{stalled},
		applies: func(_ Plan, a *accident) bool {
			return a.action.name == "mkdir in its place" && a.target.name == "marker"
		},
	},
	{
		limit:  "no command rebuilds the volume's identity, so the mount refuses the directory",
		allows: []violation{unmountable},
		applies: func(_ Plan, a *accident) bool {
			return a.target.name == "state file" || a.target.name == ".tierfs" || a.target.kind == root
		},
	},
}

// hitsActive reports whether the accident changes an active segment.
func (a *accident) hitsActive() bool {
	return a.target.hasSegments() && (a.state == active || a.target.name != "segment")
}

// hitsUnmarked reports whether the accident changes a segment that has no marker, or may destroy that too.
func (a *accident) hitsUnmarked() bool {
	hasMarker := a.target.name == "segment" && (a.state == uploaded || a.state == evicted)
	return a.target.hasSegments() && !hasMarker
}

// limitOf returns the reason why a violation is accepted for a plan, or "".
func limitOf(p Plan, v violation) string {
	for _, e := range exceptions {
		if p.accident != nil && slices.Contains(e.allows, v) && e.applies(p, p.accident) {
			return e.limit
		}
	}
	return ""
}
