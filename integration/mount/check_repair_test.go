//go:build system

package mount

import (
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// TestCheckRepairsAMount has one run of `tierfs check --repair` fix what the status reports, and what
// the mount has not noticed. It evicts no other segment.
func TestCheckRepairsAMount(t *testing.T) {
	t.Parallel()
	p := mountUploaded(t, "emptied", "flipped", "removed", "unnoticed")
	uploads := p.Live()
	second := func(topic string) string { return p.SegmentsIn(topic)[1] }

	p.Must(os.Truncate(p.View(second("emptied")), 0))
	p.Must(os.Remove(p.View(second("removed"))))
	if fix := awaitDamage(p, "emptied-0", "removed-0").Fix; !strings.Contains(fix, "tierfs check --repair") {
		t.Errorf("the status advises: %s", fix)
	}
	p.Must(os.Truncate(p.Path(second("unnoticed")), int64(len(p.Logs[second("unnoticed")])/2)))
	flipBehindMount(p, second("flipped"), 5000)

	wantExit(p, 0, second("removed")+": repaired", "check", "--deep", "--repair")

	if s := fullStatus(p); len(s.Damaged) > 0 || s.Segments["remote"] != 4 {
		t.Errorf("the status has the damage %+v, and the segments %v", s.Damaged, s.Segments)
	}
	wantUploads(p, uploads)
	p.VerifyAll()

	wantExit(p, 0, "", "pause")
	wantExit(p, 0, ": 0 findings", "check", "--repair")
}

// TestCheckRepairLeavesADisputedSegment gives a backing file valid batches that its object lacks.
func TestCheckRepairLeavesADisputedSegment(t *testing.T) {
	t.Parallel()
	p := mountUploaded(t, "a")
	uploads := p.Live()
	name := p.SegmentsIn("a")[1]
	p.ExpectedFindings = []string{strings.TrimSuffix(name, ".log")}
	other, _, _ := segmenttest.Kafka(p.BaseOffsets[1], 8, 5, 1000)
	p.Write(name, other)

	wantExit(p, 1, "--keep-object or --keep-local", "check", "--repair")

	if got := p.Read(name); string(got) != string(other) {
		t.Error("the repair has changed the file")
	}
	wantUploads(p, uploads)
}
