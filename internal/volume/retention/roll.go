package retention

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/human"
)

// AdvisedRoll returns the segment.ms to advise for a topic whose active segments take much space. It
// follows the local retention, but each segment costs requests.
func (r Rule) AdvisedRoll() time.Duration { return min(max(r.Age, time.Hour), 24*time.Hour) }

// RollSaving is the disk space that a topic would save with a shorter segment.ms.
type RollSaving struct {
	Topic string
	Roll  time.Duration
	Bytes int64
}

// RollAdvice describes the largest savings in one clause, or returns "" if there are none.
func RollAdvice(savings []RollSaving) string {
	const maxTopics = 5
	savings = slices.DeleteFunc(slices.Clone(savings), func(s RollSaving) bool { return s.Bytes <= 0 })
	if len(savings) == 0 {
		return ""
	}
	slices.SortFunc(savings, func(a, b RollSaving) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Topic, b.Topic))
	})
	var parts []string
	var rest int64
	for i, s := range savings {
		if i < maxTopics {
			parts = append(parts, fmt.Sprintf("%s on %s (segment.ms=%d)", human.Size(s.Bytes), s.Topic, s.Roll.Milliseconds()))
		} else {
			rest += s.Bytes
		}
	}
	if rest > 0 {
		others := human.Quantity(int64(len(savings)-maxTopics), "other topic")
		parts = append(parts, fmt.Sprintf("%s on %s", human.Size(rest), others))
	}
	return "a shorter segment.ms would save about " + strings.Join(parts, ", ")
}
