package health

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// lostWarning is how long a loss is a problem at most. The status lists it as long as it can be undone.
const lostWarning = 24 * time.Hour

// recordsLost finds the topics that have suddenly lost records. That is no error, because the operator
// may have purged them.
func recordsLost(m mount) finding {
	if len(m.LostRecords) == 0 || m.now.Sub(m.LostRecords[0].Since) >= lostWarning {
		return finding{}
	}
	newest := m.LostRecords[0]
	f := finding{
		problem: "the topic " + LostText(newest), since: newest.Since,
		fix: "if that was a mistake, correct its cause, and set backup.history for the topic to be able to undo the next one",
	}
	if newest.Command != "" {
		f.fix = "if that was a mistake, correct its cause, and bring the topic back under another name with `" + newest.Command +
			"`; add the store's settings, such as --config, if it needs any. " +
			"With --include-removed instead of --at, it also has the later records, unless the log was truncated"
	}
	f.fix += ". If it was intended, ignore this warning, which ends within a day"
	var others []string
	for _, l := range m.LostRecords[1:] {
		others = append(others, l.Topic)
	}
	if others != nil {
		f.problem += "; earlier losses: " + abbreviateNames(others)
	}
	if n := len(m.LostRecords) - 1 + m.MoreLostRecords; n > 0 {
		f.detail = fmt.Sprintf("`tierfs topics --from STORE --history` lists %d more", n)
	}
	return f
}

// LostText describes a loss, and until when it can be undone.
func LostText(l status.LostRecords) string {
	if l.RecoverableUntil.IsZero() && l.Command != "" {
		return l.Description + "; tierfs has not found all of these records in the store"
	}
	if l.RecoverableUntil.IsZero() {
		return l.Description + "; backup.history does not keep these records"
	}
	return l.Description + "; the records can be recovered until " + human.Minute(l.RecoverableUntil)
}
