//go:build nightly

package volume

import (
	"fmt"
	"strings"
	"testing"
)

// TestTakeover crashes each operation before and after each of its durable steps, while the broker
// has the file open. The next daemon opens the volume, serves the descriptor's data, and gets the
// replayed request.
func TestTakeover(t *testing.T) {
	for _, quick := range []int64{0, 1} { // with and without reading an interrupted segment
		for _, op := range replayCases() {
			if quick != 0 && (strings.HasSuffix(op.name, " local") || strings.HasSuffix(op.name, " uploaded")) {
				continue // this case leaves no interrupted segment
			}
			t.Run(fmt.Sprintf("%s/%d", op.name, quick), func(t *testing.T) {
				var steps []string
				bubble(t, func(t *testing.T) {
					w := newWorld(t, 3)
					op.prepare(w)
					w.step = func(s string) { steps = append(steps, s) }
					w.do(op.run(w))
				})
				for i := range steps {
					runInBubble(t, fmt.Sprintf("%d %s", i, steps[i]), func(t *testing.T) { op.takenOver(t, i, quick) })
				}
			})
		}
	}
}
