package lifecycle

import (
	"math"
	"testing"
	"time"
)

func TestEvaluate(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	keeps := func(d time.Duration) Topic { return Topic{Name: "t", Retention: d, Known: true} }
	month, unknown := Rule{After: 30 * Day}, Topic{Name: "t"}
	for name, c := range map[string]struct {
		rule  Rule
		topic Topic
		want  string
	}{
		"expires before the retention ends":  {month, keeps(31 * Day), "loss"},
		"archives before the retention ends": {Rule{After: 30 * Day, Archive: true}, keeps(31 * Day), "loss"},
		"unlimited retention":                {Rule{After: Days(math.MaxInt32)}, keeps(math.MaxInt64), "loss"},
		"a date within the retention":        {Rule{Date: now.Add(Day)}, keeps(2 * Day), "loss"},
		"a past date":                        {Rule{Date: now.Add(-Day)}, keeps(time.Hour), "loss"},
		"archived already":                   {Rule{Archive: true, Done: true}, unknown, "loss"},
		"unknown retention":                  {month, unknown, "suspect"},
		"equal to the retention":             {month, keeps(30 * Day), "suspect"},
		"within the history":                 {month, keeps(23 * Day), "suspect"},
		"further conditions":                 {Rule{After: Day, Conditional: true}, keeps(31 * Day), "suspect"},
		"after the history":                  {month, keeps(22 * Day), ""},
		"within the topic's history":         {month, Topic{Name: "t", Retention: 22 * Day, Known: true, History: Day}, "suspect"},
		"a distant date":                     {Rule{Date: now.Add(30 * Day)}, keeps(2 * Day), ""},
	} {
		loss, suspect := Evaluate([]Rule{c.rule}, []Topic{c.topic}, 7*Day, now)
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
