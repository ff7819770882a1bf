//go:build nightly

package compat

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// Each segment has historyRecords records. The partition t-0 has four segments, of which retention
// removes two uploaded ones. It removes the only segment of brief-0, which is in no upload.
const historyRecords = 40

// TestOldBinaryKeepsHistory runs one replica on 0.3.0 and one on this version, and removes records
// from both. No mount or command of 0.3.0 shows or deletes what the history keeps.
func TestOldBinaryKeepsHistory(t *testing.T) {
	release := fixture.BinaryOfCommit(t, release030)
	t.Parallel()
	store := fixture.FSStore(t)
	current := historyReplica(t, store, "new", 1, fixture.Binary)
	old := historyReplica(t, store, "old", 2, release)
	removeRecords(current)
	removeRecords(old)
	old.Eventually("0.3.0 has released the removed segments", func() bool { return countObjects(old, "/t-0/", ".ref") == 4 })
	current.Eventually("the store has the history", func() bool {
		r, err := current.Daemon.Run(current.Ctx, "cat", "--from", store.URL(), "--include-removed", "brief")
		return err == nil && strings.Count(r.Stdout, "\n") == 2*historyRecords && countObjects(current, "/history-", "") > 0
	})
	checkHistory(current, "after the release of 0.3.0")
	current.Stop()
	old.Stop()
	checkHistory(current, "after both mounts have stopped")

	ageObjects(&fixture.Encoded{Plain: old})
	settings, err := os.ReadFile(old.Daemon.Config())
	old.Must(err)
	old.Must(os.WriteFile(old.Daemon.Config(), append(settings, "interval = \"1 s\"\nidle_timeout = \"0 s\"\n"...), 0o600))
	from := old.Daemon.Log().Len()
	old.Mount()
	old.Must(old.Daemon.Log().Await(old.Ctx, old.Daemon.Process(), from, "whole=true orphans=0 "))
	old.Stop()
	if log := old.Daemon.Log().Text(); strings.Contains(log, "level=ERROR") {
		t.Errorf("0.3.0 has logged an error:\n%s", log)
	}
	checkHistory(current, "after the sweep of 0.3.0")

	ageObjects(&fixture.Encoded{Plain: old})
	old.FailsWith(release, "does not recognize tierfs/new/.tierfs/history-", "gc", "--from", store.URL(), "--yes", "--volume-is-gone", "new", "new")
	_, err = old.Daemon.Do(old.Ctx, "gc", "--from", store.URL(), "--yes", "--volume-is-gone", "old", "old")
	old.Must(err)
	old.Must(os.RemoveAll(old.Path(".tierfs"))) // a deleted volume gets no final check
	checkHistory(current, "after the gc of 0.3.0")

	// Only the tail index of this version is left.
	if t, brief := countRecords(old, "t"), countRecords(old, "brief"); t != 2*historyRecords || brief != 0 {
		old.T.Errorf("0.3.0 prints %d records of t, and %d of brief", t, brief)
	}
	if topics, err := old.Daemon.Do(old.Ctx, "topics", "--from", store.URL()); err != nil || strings.Count(topics, "\nc ") != 2 || strings.Contains(topics, "deleted") {
		t.Errorf("0.3.0 lists these topics: %s%v", topics, err)
	}
	checkOldRestore(current, release)
	checkOldRefusesPlans(old, release)
}

// historyReplica mounts a replica of both partitions, and waits until the store has their records.
func historyReplica(t *testing.T, store rig.Store, volume string, node int, binary string) *fixture.Plain {
	p := fixture.NamedPlain(t, store, volume, "c", node, fixture.ShortGraceSettings+"[backup]\nenabled = true\ninterval = \"2 s\"\n"+fixture.PromptManifests)
	p.Daemon.SetBinary(binary)
	for dir, id := range map[string]string{"t-0": fixture.SourceTopicID, "brief-0": attachedTopicID} {
		p.Must(os.Mkdir(p.Path(dir), 0o755))
		p.Write(dir+"/partition.metadata", []byte("version: 0\ntopic_id: "+id))
		p.Write(dir+"/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
		p.Roll(dir)
	}
	for range 3 {
		p.Roll("t-0")
	}
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.Write(name, fmt.Appendf(nil, "0\n2\nt 0 %d\nbrief 0 %d\n", 4*historyRecords, historyRecords))
	}
	p.Mount()
	p.Evict()
	p.Must(store.AwaitRecords(p.Ctx, "c", "t", map[int32]int64{0: 4 * historyRecords}))
	p.Must(store.AwaitRecords(p.Ctx, "c", "brief", map[int32]int64{0: historyRecords}))
	return p
}

// removeRecords does what Kafka's retention does. It first appends records to brief-0 that no backup
// round sees, and leaves that file as Kafka does for a minute.
func removeRecords(p *fixture.Plain) {
	_, err := p.Daemon.Do(p.Ctx, "pause", p.BackingDir)
	p.Must(err)
	brief := "brief-0" + fixture.BaseName(0) + ".log"
	more, _, next := segmenttest.Kafka(historyRecords, 8, 5, 2000)
	file, err := os.OpenFile(p.View(brief), os.O_WRONLY|os.O_APPEND, 0)
	p.Must(err)
	_, err = file.Write(more)
	p.Must(err)
	p.Must(file.Close())
	p.Must(os.WriteFile(p.View("brief-0"+fixture.BaseName(next)+".log"), nil, 0o644))
	for _, log := range append(p.SegmentsIn("t")[:2], brief) {
		for _, name := range []string{log, strings.TrimSuffix(log, ".log") + ".index"} {
			p.Must(os.Rename(p.View(name), p.View(name+".deleted")))
			if log != brief {
				p.Must(os.Remove(p.View(name + ".deleted")))
			}
		}
		delete(p.Logs, log)
	}
	_, err = p.Daemon.Do(p.Ctx, "resume", p.BackingDir)
	p.Must(err)
}

func countObjects(p *fixture.Plain, part, suffix string) int {
	objects, err := p.Store.Objects(part, suffix)
	p.Must(err)
	return len(objects)
}

// countRecords returns the number of records that `tierfs cat` prints.
func countRecords(p *fixture.Plain, args ...string) int {
	p.T.Helper()
	out, err := p.Daemon.Do(p.Ctx, append([]string{"cat", "--from", p.Store.URL()}, args...)...)
	p.Must(err)
	return strings.Count(out, "\n")
}

// checkHistory checks that the store has all records, and that none of them is pending deletion.
func checkHistory(p *fixture.Plain, when string) {
	p.T.Helper()
	t, brief := countRecords(p, "--include-removed", "t"), countRecords(p, "--include-removed", "brief")
	if doomed := countObjects(p, "", ".doomed"); t != 4*historyRecords || brief != 2*historyRecords || doomed > 0 {
		p.T.Errorf("%s, the store has %d records of t and %d of brief, and %d objects are pending deletion", when, t, brief, doomed)
	}
}

// checkOldRestore restores a volume with a release, and compares the segments.
func checkOldRestore(p *fixture.Plain, release string) {
	clone := fixture.NamedPlain(p.T, rig.FS(p.Store.Root), "clone", "c", 3, "")
	clone.Daemon.SetBinary(release)
	(&fixture.Encoded{Plain: clone}).Empty()
	_, err := clone.Daemon.Do(clone.Ctx, "restore", "--config", clone.Daemon.Config(), "--volume", "new", "--as", "clone", clone.BackingDir)
	clone.Must(err)
	clone.Mount()
	maps.Copy(clone.Logs, p.Logs)
	clone.VerifyAll()
	for _, dir := range []string{"t-0", "brief-0"} {
		if _, err := os.Stat(clone.View(dir + fixture.BaseName(0) + ".log")); err == nil {
			p.T.Errorf("0.3.0 has restored removed records of %s", dir)
		}
	}
}

// checkOldRefusesPlans shows a release the plans whose logs only the history has.
func checkOldRefusesPlans(p *fixture.Plain, release string) {
	for field, plan := range map[string]*attachplan.Plan{`"at"`: {At: time.Now()}, `"include_removed"`: {IncludeRemoved: true}} {
		plan.Version = attachplan.Version
		plan.ID = attachplan.NewID()
		plan.Shift = attachShift
		plan.Source.Store = p.Store.URL()
		plan.Target.Cluster = "c"
		plan.Topics = []attachplan.Topic{{Name: "u", SourceName: "t", SourceID: fixture.SourceTopicID, Partitions: []attachplan.Partition{{Replicas: []int32{2}}}}}
		content, err := plan.Marshal()
		p.Must(err)
		file := filepath.Join(p.T.TempDir(), "plan.json")
		p.Must(os.WriteFile(file, content, 0o600))
		_, err = p.Daemon.DoWith(p.Ctx, fixture.Binary, "attach", "--plan", file, "--dry-run")
		p.Must(err)
		p.FailsWith(release, field, "attach", "--plan", file, p.BackingDir)
	}
}
