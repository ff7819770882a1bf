package disaster

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

var (
	repeatCount = flag.Uint64("repeats", 10, "the most seeds that are run twice and compared")
	digestFlag  = flag.Bool("digests", false, "print a digest of each seed's trace, to compare two commits")
)

// noteChange records a PUT or a DELETE.
func (c client) noteChange(operation, key string) {
	w := c.user.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changes = append(w.changes, fmt.Sprintf("%12.6f %s: %s %s", time.Since(w.began).Seconds(), c.user.name, operation, key))
}

// trace returns the changes to the store, sorted by time, and then the scenario. The last line occurs
// only once, so no trace is a prefix of another one.
func (w *world) trace() (lines []string) {
	for _, line := range slices.Concat(w.changes, w.scenario, []string{"end"}) {
		lines = append(lines, bubble.WithoutIDs(line))
	}
	slices.Sort(lines[:len(w.changes)])
	return lines
}

// printDigest prints a line that changes with anything in the trace.
func (w *world) printDigest() {
	digest := sha256.Sum256([]byte(strings.Join(w.trace(), "\n")))
	fmt.Printf("digest %s %x\n", w.t.Name(), digest[:8])
}

func excerpt(lines []string, at int) (text string) {
	for _, line := range lines[max(0, at-3):min(len(lines), at+4)] {
		text += line + "\n"
	}
	return text
}
