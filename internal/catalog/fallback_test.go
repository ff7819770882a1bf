package catalog

import "testing"

// An earlier version has the first offsets of a compacted log, and only the current one has the rest.
func TestFallbackHidesNoLoss(t *testing.T) {
	current := &Log{Chain: Chain{Segments: []*Segment{{Start: 100, End: 4999}}, Next: 5000}}
	current.findings = []Finding{{Kind: Gap, From: 0, To: 99}}
	earlier := &Log{Chain: Chain{Segments: []*Segment{{Start: 0, End: 999}}, Next: 1000}}
	earlier.kafka.version.earlier = true
	earlier.findings = earlier.findingsAfterFallback(current)
	if f := earlier.Findings(); len(f) != 2 || f[0].Kind != BadObject || f[1].Kind != Gap || f[1].To != 4999 {
		t.Errorf("got %v", f)
	}
	current.Tail = &Tail{From: 5000, Next: 5100}
	earlier.Tail = current.Tail
	if !earlier.lacksRecordsOf(current) {
		t.Error("--gaps keep would take the earlier version")
	}
}
