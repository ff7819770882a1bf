package lifecyclewatch

import (
	"math"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

func TestEvaluate(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	keeps := func(d time.Duration) Topic { return Topic{Name: "t", Retention: d, Known: true} }
	month, unknown := objstore.LifecycleRule{After: 30 * objstore.Day}, Topic{Name: "t"}
	for name, c := range map[string]struct {
		rule  objstore.LifecycleRule
		topic Topic
		want  string
	}{
		"expires before the retention ends":  {month, keeps(31 * objstore.Day), "loss"},
		"archives before the retention ends": {objstore.LifecycleRule{After: 30 * objstore.Day, Archive: true}, keeps(31 * objstore.Day), "loss"},
		"unlimited retention":                {objstore.LifecycleRule{After: objstore.Days(math.MaxInt32)}, keeps(math.MaxInt64), "loss"},
		"a date within the retention":        {objstore.LifecycleRule{Date: now.Add(objstore.Day)}, keeps(2 * objstore.Day), "loss"},
		"a past date":                        {objstore.LifecycleRule{Date: now.Add(-objstore.Day)}, keeps(time.Hour), "loss"},
		"archived already":                   {objstore.LifecycleRule{Archive: true, Done: true}, unknown, "loss"},
		"unknown retention":                  {month, unknown, "suspect"},
		"equal to the retention":             {month, keeps(30 * objstore.Day), "suspect"},
		"within the history":                 {month, keeps(23 * objstore.Day), "suspect"},
		"further conditions":                 {objstore.LifecycleRule{After: objstore.Day, Conditional: true}, keeps(31 * objstore.Day), "suspect"},
		"after the history":                  {month, keeps(22 * objstore.Day), ""},
		"within the topic's history":         {month, Topic{Name: "t", Retention: 22 * objstore.Day, Known: true, History: objstore.Day}, "suspect"},
		"a distant date":                     {objstore.LifecycleRule{Date: now.Add(30 * objstore.Day)}, keeps(2 * objstore.Day), ""},
	} {
		loss, suspect := Evaluate([]objstore.LifecycleRule{c.rule}, []Topic{c.topic}, 7*objstore.Day, now)
		got := ""
		if len(loss.Topics) > 0 {
			got += "loss"
		}
		if len(suspect.Topics) > 0 {
			got += "suspect"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
