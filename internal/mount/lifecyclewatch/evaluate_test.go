package lifecyclewatch

import (
	"math"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/base/lifecycle"
)

func TestEvaluate(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	keeps := func(d time.Duration) Topic { return Topic{Name: "t", Retention: d, Known: true} }
	month, unknown := lifecycle.Rule{After: 30 * lifecycle.Day}, Topic{Name: "t"}
	for name, c := range map[string]struct {
		rule  lifecycle.Rule
		topic Topic
		want  string
	}{
		"expires before the retention ends":  {month, keeps(31 * lifecycle.Day), "loss"},
		"archives before the retention ends": {lifecycle.Rule{After: 30 * lifecycle.Day, Archive: true}, keeps(31 * lifecycle.Day), "loss"},
		"unlimited retention":                {lifecycle.Rule{After: lifecycle.Days(math.MaxInt32)}, keeps(math.MaxInt64), "loss"},
		"a date within the retention":        {lifecycle.Rule{Date: now.Add(lifecycle.Day)}, keeps(2 * lifecycle.Day), "loss"},
		"a past date":                        {lifecycle.Rule{Date: now.Add(-lifecycle.Day)}, keeps(time.Hour), "loss"},
		"archived already":                   {lifecycle.Rule{Archive: true, Done: true}, unknown, "loss"},
		"unknown retention":                  {month, unknown, "suspect"},
		"equal to the retention":             {month, keeps(30 * lifecycle.Day), "suspect"},
		"within the history":                 {month, keeps(23 * lifecycle.Day), "suspect"},
		"further conditions":                 {lifecycle.Rule{After: lifecycle.Day, Conditional: true}, keeps(31 * lifecycle.Day), "suspect"},
		"after the history":                  {month, keeps(22 * lifecycle.Day), ""},
		"within the topic's history":         {month, Topic{Name: "t", Retention: 22 * lifecycle.Day, Known: true, History: lifecycle.Day}, "suspect"},
		"a distant date":                     {lifecycle.Rule{Date: now.Add(30 * lifecycle.Day)}, keeps(2 * lifecycle.Day), ""},
	} {
		loss, suspect := Evaluate([]lifecycle.Rule{c.rule}, []Topic{c.topic}, 7*lifecycle.Day, now)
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
