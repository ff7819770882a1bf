package accident

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
)

const damageProblem = "segments-damaged"

// inLog returns the segments that were uploaded before the accident, and whose records the broker of
// this node has not ended: each still has its name and a successor, or has left a hole, and neither it
// nor an earlier one has become the active segment again.
func (n *node) inLog(before *stored) []segmentID {
	ids := slices.SortedFunc(maps.Keys(before.segments), func(a, b segmentID) int { return cmp.Compare(a.String(), b.String()) })

	return slices.DeleteFunc(ids, func(id segmentID) bool {
		lowest, known := n.lowestActive[id.partition]
		if known && lowest <= id.base {
			return true
		}
		if n.isHole(id) {
			return false
		}

		path := n.path(id.String())
		all := n.segmentFiles(id.partition)
		info, err := n.w.files.Lstat(path)
		isSealed := slices.Contains(all[:max(len(all)-1, 0)], path)
		return err != nil || !info.IsRegular() || !isSealed
	})
}

// isHole reports whether nothing has a segment's name, while its directory has earlier and later segments.
func (n *node) isHole(id segmentID) bool {
	all := n.segmentFiles(id.partition)
	position, exists := slices.BinarySearch(all, n.path(id.String()))
	return !exists && position > 0 && position < len(all)
}

// segmentFiles returns the paths with the names of segments, unless a symlink has replaced their directory.
func (n *node) segmentFiles(partition string) []string {
	dir := n.path(partition)
	if info, _ := n.w.files.Lstat(dir); !info.IsDir() {
		return nil
	}
	return n.w.files.Glob(dir + "/*.log")
}

// differs says how a segment, read through the mount, differs from its original, or returns "".
func (n *node) differs(id segmentID, original []byte) string {
	data, err := n.w.files.ReadFile(n.path(id.String()))
	return compare(data, err, original)
}

func compare(data []byte, err error, original []byte) string {
	switch {
	case err != nil:
		return err.Error()
	case len(data) != len(original):
		return fmt.Sprintf("%d bytes instead of %d", len(data), len(original))
	case !bytes.Equal(data, original):
		return "other bytes"
	}
	return ""
}

// damaged returns the segments of inLog that differ from their originals.
func (n *node) damaged(before *stored) []segmentID {
	return slices.DeleteFunc(n.inLog(before), func(id segmentID) bool { return n.differs(id, before.segments[id]) == "" })
}

// checkObjects requires the original object of each segment in the log, unless the disk has an
// intact copy.
func (w *world) checkObjects(n *node, before *stored) {
	for _, id := range n.inLog(before) {
		isRemote := func(s admin.Segment) bool { return s.Stem == stem(id.base) && s.State == "remote" }
		difference := n.differs(id, before.segments[id])
		onDisk := difference == "" && !slices.ContainsFunc(n.segments(id.partition), isRemote)
		if !onDisk && len(w.objectsOf(id, before.segments[id])) == 0 {
			w.report(discarded, "%s of %s (%s)", id, n.name, cmp.Or(difference, "evicted"))
			return
		}
	}
}

// objectsOf returns the keys of a segment's objects that have certain bytes.
func (w *world) objectsOf(id segmentID, content []byte) (keys []string) {
	for _, key := range w.level.Keys() {
		if !strings.Contains(key, id.partition+"/") || !strings.HasSuffix(key, ".log") {
			continue
		}
		data, _ := w.level.Object(key) // a mount may just have deleted it
		if bytes.Equal(data, content) {
			keys = append(keys, key)
		}
	}
	return keys
}

// checkRepair requires that the status reports damaged segments unless the mount has repaired them,
// and that `tierfs evict` brings their bytes back.
func (w *world) checkRepair(n *node, before *stored) {
	damaged := n.damaged(before)
	noticed := func() bool { return n.reports(damageProblem) || len(n.damaged(before)) == 0 }
	if len(damaged) > 0 && !w.expect(unreported, "the damage is reported or repaired", noticed) {
		w.report(unreported, "%s of %s (%s)", damaged[0], n.name, n.differs(damaged[0], before.segments[damaged[0]]))
	}

	if len(damaged) > 0 || n.reports(damageProblem) {
		if r := n.repair(); r.Code != 0 || n.reports(damageProblem) {
			w.report(unrepaired, "%s: evict exits with %d: %s", n.name, r.Code, strings.TrimSpace(r.Stderr))
			return
		}
	}
	w.checkOriginals(n, before, unrepaired)

	for _, id := range n.inLog(before) {
		if slices.Contains(damaged, id) {
			w.checkUsable(n, id, before)
		}
	}
}

// checkUsable requires that a repaired segment has its original index, and that the broker serves it.
func (w *world) checkUsable(n *node, id segmentID, before *stored) {
	index, err := w.files.ReadFile(n.path(segmentName(id.partition, id.base, ".index")))
	if difference := compare(index, err, before.indexes[id]); difference != "" {
		v := unrepaired
		if len(index) > len(before.indexes[id]) {
			v = grownIndex
		}
		w.report(v, "the index of %s of %s (%s)", id, n.name, difference)
	}
	if n.broker != nil && !slices.Contains(n.broker.Logs[id.partition].Segments, id.base) {
		w.report(unrepaired, "the broker of %s runs without %s", n.name, id)
	}
}

// checkOriginals requires the original bytes and size of each segment in the log, through a new
// descriptor and through the one that the broker has had all along.
func (w *world) checkOriginals(n *node, before *stored, v violation) {
	for _, id := range n.inLog(before) {
		if difference := n.differs(id, before.segments[id]); difference != "" {
			w.report(v, "%s of %s (%s)", id, n.name, difference)
			return
		}

		if n.broker == nil || !slices.Contains(n.broker.Logs[id.partition].Segments, id.base) {
			continue
		}
		data, err := n.broker.Read(id.partition, id.base)
		if difference := compare(data, err, before.segments[id]); difference != "" {
			w.report(v, "the descriptor of %s in the broker of %s (%s)", id, n.name, difference)
			return
		}
	}
}
