//go:build system

package attachdir

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// A plan ends each log before its first gap, so no text in its findings makes a mount accept one.
func TestFindingsAcceptNoGap(t *testing.T) {
	h := fixedLog()
	src := newSource(t, false, h, 3*perFile, 0)
	plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
	must(t, src.store.Delete(t.Context(), keys(src.store, segment.FormatBaseOffset(h[:perFile].next()))...))
	target := (&broker{store: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()

	for range 2 {
		why := target.refusal(plan)
		if !strings.Contains(why, "generate a new plan") || target.has("new-0") {
			t.Fatalf("refused: %s", why)
		}
		plan.Topics[0].Partitions[0].Findings = []string{why}
	}
}
