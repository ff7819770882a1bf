//go:build system

package restore

import (
	"testing"
	"time"
)

// The leftovers of a restore that was killed before its last step do not make a later restore count
// as complete.
func TestLeftover(t *testing.T) {
	b := lost(t, 1, time.Hour)
	o := options(open(t, t.TempDir()), b)
	crashAt(t, o, "finish:tidy")
	b.Next("a-0")
	b.Next("b-3")
	o.Explicit, o.TakeOver, o.Older = true, true, true
	crashAt(t, o, "plant")
	mustRun(t, o)
	whole(t, o.Root, b, 2)
}
