package accident

import (
	"slices"
)

// claimsAll reports whether each log has a broker whose status says that all committed records are in the
// store. After a move, no broker may have both logs.
func (w *world) claimsAll() bool {
	claims := func(n *node) bool {
		b := n.status().Backup
		return b.AgeSeconds == 0 && !b.LastRound.IsZero()
	}
	return slices.ContainsFunc(w.logs[victim].running(), claims) && slices.ContainsFunc(w.logs[bystander].running(), claims)
}

// checkClaim requires the end of each log in the store if a status claims it. The backup must have seen
// the last commit.
func (w *world) checkClaim() {
	if w.plan.backup == noBackup || !w.claimsAll() {
		return
	}

	out := w.cat()
	for _, name := range []string{victim, bystander} {
		records := w.logs[name].records(w.logs[name].start)
		last := records[max(0, len(records)-1):]
		if missing := out.lacks(name, last); len(missing) > 0 && out.code == 0 {
			w.report(overclaimed, "%s: cat lacks %s", name, describe(missing))
		}
	}
}
