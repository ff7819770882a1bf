package history

import (
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// maxTrimmedEpochs is the number of lists that a history manifest keeps, so it bounds the leader
// changes that a reader of the history can confirm.
const maxTrimmedEpochs = 100

// TrimmedEpochs compares two consecutive versions of a leader-epoch-checkpoint. It returns the entries
// that show where an epoch began, if the newer version no longer does, and otherwise "". Without
// them, the catalog cannot tell a clean leader change at the edge of an upload from an unclean one.
//
//   - Retention turns [0:0 1:20 2:50] into [1:30 2:50]. The result is "0:0,1:20".
//   - A leader change in a log that retention has emptied turns [0:20] into [1:20]. The result is
//     "0:20,1:20".
func TrimmedEpochs(older, newer []byte) string {
	// A damaged version counts as empty.
	before, _ := kafka.ParseEpochs(older)
	after, _ := kafka.ParseEpochs(newer)
	if len(before) == 0 {
		return ""
	}

	trimmed := before
	if len(after) > 0 {
		first := after[0]
		trimmed = slices.DeleteFunc(slices.Clone(before), func(e kafka.Epoch) bool { return e.Epoch > first.Epoch })
		succeedsEmptyEpoch := first.Epoch > before.Last().Epoch && first.Start == before.Last().Start
		if succeedsEmptyEpoch && first.Start > 0 {
			trimmed = append(trimmed, first)
		}
	}

	if len(trimmed) < 2 {
		return ""
	}
	return kafka.FormatEpochList(trimmed)
}
