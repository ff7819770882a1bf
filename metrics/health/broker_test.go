package health

import (
	"strings"
	"testing"
)

// Iggy turns a failed read into an empty poll, so its consumers see no error and do not retry.
func TestFailedReadsUnderEachBroker(t *testing.T) {
	for _, code := range []string{"store-away", "reads-fail", "reads-slow"} {
		for layout, want := range map[string]string{"kafka": "get errors", "iggy": "get empty polls"} {
			s := healthyStatus()
			problemCases[code].change(s)
			s.Layout, s.FailedReads.Reads, s.FailedReads.Last = layout, 1, now
			found := Problems(s, now)
			if len(found) != 1 || !strings.Contains(found[0].Problem+found[0].Fix, want) {
				t.Fatalf("%s under %s: got %+v, want %q", code, layout, found, want)
			}
			if text := found[0].Problem + found[0].Fix; strings.Contains(text, "keep polling") != (layout == "iggy") {
				t.Errorf("%s under %s: %s", code, layout, text)
			}
		}
	}
}
