//go:build nightly

package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// Version 0.4.0 uses recovery points with "growths" and "bootstrap". It attaches nothing by a plan with
// "from_history", whether that is in a file or in a posted request.
func TestOldBinaryWithProgressTopics(t *testing.T) {
	old := fixture.BinaryOfCommit(t, release040)
	t.Parallel()
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "own")
	o.Settings += fixture.PromptManifests
	s := fixture.StartSite(t, o, "own")
	s.Write("data", s.Create("data", 1, 0), false, 60)
	progress := s.Create("progress", 1, 100, "config.file.delete.delay.ms=600000")
	s.Write("progress", progress, false, 300)
	since := time.Now()
	s.Must(store.AwaitPoint(s.Ctx, s.ID, "all records", func(p *clusterstate.Point) bool {
		return p.State.Captured.After(since) && p.Bootstrap != "" // each point with a log has growths
	}))
	args := s.AttachArgs(store, "own", "--topic", "progress", "--rename", "progress=earlier")
	content, err := s.Daemon.DoWith(s.Ctx, old, append(args, "--at", "latest", "--generate")...)
	s.Must(err)
	plan, err := attachplan.Parse([]byte(content))
	s.Must(err)
	if plan.Topics[0].Partitions[0].End != 300 {
		t.Errorf("the plan of 0.4.0 is:\n%s", content)
	}

	// The deleted topic holds the point back, and the log cleaner goes beyond it.
	s.DeleteTopic("data")
	s.Write("progress", progress, false, 1800)
	args = append(args, "--topic", "data", "--progress-topic", "progress")
	s.Eventually("the plan needs the history", func() (bool, error) {
		content, err = s.Daemon.Do(s.Ctx, append(args, "--generate")...)
		return err == nil && strings.Contains(content, "from_history"), nil
	})
	file := filepath.Join(t.TempDir(), "plan.json")
	s.Must(os.WriteFile(file, []byte(content), 0o600))
	refuses := func(binary, reason string, args ...string) {
		t.Helper()
		out, err := s.Daemon.DoWith(s.Ctx, binary, args...)
		t.Log(out, err)
		if err == nil || !strings.Contains(out+err.Error(), reason) {
			t.Errorf("%v does not fail with %q", args, reason)
		}
	}
	refuses(old, "from_history", "attach", "--plan", file, s.View())
	_, err = s.Daemon.DoWith(s.Ctx, old, "upgrade", s.View())
	s.Must(err)
	refuses(fixture.Binary, "from_history", "attach", "--plan", file, s.View())
	refuses(fixture.Binary, "the source has changed", args...)
	topics, err := s.Admin.ListTopics(s.Ctx)
	s.Must(err)
	if topics.Has("earlier") {
		t.Error("the topic was created")
	}
	s.Tierfs("upgrade", s.View())
}
