//go:build nightly

package crash

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestTakenOver runs the matrix with takeovers. Only the daemon dies, at each point that a running
// mount or a successor reaches, and the mount's users must not notice. The short run uses
// write-back mode, because [TestKilled] covers write-through.
func TestTakenOver(t *testing.T) {
	modes := []string{writeback}
	if rounds() > 1 {
		modes = []string{writeback, through}
	}
	for _, writes := range modes {
		count := &tally{kills: map[string]int{}, want: map[string]bool{}}
		began := time.Now()
		t.Run(writes, func(t *testing.T) {
			for _, g := range groups() {
				t.Run(g.name, func(t *testing.T) {
					t.Parallel()
					count.expect(slices.DeleteFunc(g.points(), point.needsNewMount))
					takenOver(t, g, writes, count)
				})
			}
			t.Run("full", func(t *testing.T) {
				t.Parallel()
				count.expect(around(fullSteps))
				for range rounds() {
					for _, p := range around(fullSteps) {
						t.Run(p.name(), func(t *testing.T) { takenOverWithoutSpace(t, p, writes) })
						count.add(p)
					}
				}
			})
		})
		if !t.Failed() {
			count.report(t)
		}
		t.Logf("%s: in %v", writes, time.Since(began))
	}
}

func takenOver(t *testing.T, g group, writes string, count *tally) {
	v := newVolume(t, "", die, writes)
	v.must(v.restart())
	for round := range rounds() {
		v.round(g, round, count)
	}
	v.counted()
	v.must(v.daemon.Stop())
	v.must(v.restart())
	v.awaitIdle("after a clean restart")
	v.must(v.daemon.Stop())
	v.forgotten()
	v.checkLeft("after all")
}

// counted compares the takeover count in the status with the log since the last mount.
func (v *volume) counted() {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	s, err := v.daemon.Status(ctx)
	v.must(err)
	output := v.daemon.Log().Text()
	output = output[strings.LastIndex(output, "msg=mounted"):]
	if seen := strings.Count(output, "took the mount over"); s.Takeovers < uint64(seen) {
		v.t.Errorf("status says %d takeovers, there were %d", s.Takeovers, seen)
	}
	if s.Supervisor.PID != v.daemon.Process().PID() || s.Writes != v.writes {
		v.t.Errorf("status says %+v", s)
	}
}

// takenOverWithoutSpace tests a takeover on a full disk, during an upload that needs the reserve to
// be released.
func takenOverWithoutSpace(t *testing.T, at point, writes string) {
	size := int64(24 << 20)
	if writes == writeback {
		size = 1 << 30 // large enough for the write-back reserve
	}
	disk := tiertest.Disk(t, size, 0)
	v := newVolume(t, disk, die, writes)
	v.must(v.restart())
	from := v.daemon.Log().Len()
	v.death = v.dying(at)
	v.order("hold upload:intent")
	p := v.newPartition(uploaded.prefix())
	v.must(p.fill())
	v.must(v.awaitPaused("upload:intent", from))
	eaten := filepath.Join(disk, "eaten")
	v.must(tiertest.Fill(eaten))
	v.order(at.order(die))
	<-v.death.happened
	v.must(v.death.err)
	ctx, cancel := context.WithTimeout(v.ctx, wait.Timeout())
	defer cancel()
	v.must(v.daemon.Log().Await(ctx, v.daemon.Process(), v.death.end, "took the mount over"))
	v.compareAll("with a full disk")
	v.check("with a full disk")
	v.must(os.Remove(eaten))
	v.awaitIdle("with free space again")
	v.must(v.daemon.Stop())
}
