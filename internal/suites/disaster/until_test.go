package disaster

import (
	"slices"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
)

// judgeUntil resolves the log as of each time at which a batch was produced. The partition had that
// batch then, so an attach must not silently make it empty. Only a deletion justifies a loss.
func (w *world) judgeUntil(p *partition, l *catalog.Reader) {
	if w.bucket.damaged {
		return
	}
	for _, b := range p.tip.since(0) {
		if b.prev != nil && b.prev.time.Equal(b.time) {
			continue
		}
		r, err := attachdir.Resolve(w.t.Context(), l, b.time)
		w.must(err)
		if r.End == r.Start && b.next <= r.Start && len(r.Losses) == 0 && !w.hidesRewind(p, b) {
			w.fault(silentLoss, "%s is empty at offset %d as of the time when it had offset %d", p.name, r.Start, b.base)
		}
		if len(r.Losses) > 0 && (r.Start == 0 || r.End > r.Start) {
			w.fault(falseFinding, "%s from %d to %d, as of offset %d: %s", p.name, r.Start, r.End, b.base, r.Losses)
		}
	}
}

// hidesRewind reports whether a batch was never deleted, but written after an unclean election of which
// the store has no trace yet. The stored log start offset is then that of the earlier lineage.
func (w *world) hidesRewind(p *partition, b *batch) bool {
	e := w.newJudge(&broker{}, refuseGaps).collectEvidence(p)
	shown := slices.ContainsFunc(e.witnesses, func(x witness) bool { return x.epoch() >= b.epoch })
	return p.forked && b.base >= p.start && !shown
}
