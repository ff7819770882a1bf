//go:build ci

package iggy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

// TestLinkedSegmentsAreUploaded checks that committed segments survive the loss of the machine although the
// write-ahead log still links them, and that they stay on the disk for that long.
func TestLinkedSegmentsAreUploaded(t *testing.T) {
	t.Parallel()
	for _, persisted := range []bool{false, true} {
		t.Run(fmt.Sprint("persisted ", persisted), func(t *testing.T) {
			t.Parallel()
			m := newMounted(t, iggyserver.Config{Persisted: persisted, SaveEvery: 50, MessageSize: 18_000}, "")
			m.serve()
			m.do(iggyserver.Request{Do: "create", Topic: 0})
			m.do(iggyserver.Request{Do: "send", Count: 360, Batch: 10})
			m.do(iggyserver.Request{Do: "send", Count: 1, Batch: 1})
			m.awaitUploads(6)

			out := m.tierfs("evict", "--all", m.point)
			staysLinked := !m.isDevelopmentBranch() // that takes a checkpoint when a partition is idle
			if staysLinked && (m.evicted() != 0 || !strings.Contains(out, "in the write-ahead log")) {
				t.Errorf("%d linked segments are evicted: %s", m.evicted(), out)
			}
			m.wantNoProblem("with linked segments")

			m.restoreAndServe(m.loseMachine()...)
			m.wantAll(0, 0, 360)
		})
	}
}
