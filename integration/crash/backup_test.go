//go:build nightly

package crash

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

// setBackup replaces the table [backup] of the settings.
func (v *volume) setBackup(table string) {
	text, err := os.ReadFile(v.daemon.Config())
	v.must(err)
	others, _, _ := strings.Cut(string(text), "\n[backup]\n")
	v.must(os.WriteFile(v.daemon.Config(), []byte(others+"\n[backup]\n"+table+"\n"), 0o600))
}

// TestKilledTails kills the daemon when the backup is turned on, and when it is turned off. The
// store never has tails that the disk does not know of, so none are left in the end.
func TestKilledTails(t *testing.T) {
	t.Parallel()
	v := newVolume(t, "", crash, through)
	v.format("c", 1)
	v.must(v.restart())
	p := v.newPartition("tail")
	v.must(errors.Join(p.fillWithTopicID(), v.flushedTo(p.dir, p.baseOffsets[sealed]+recordsPerBatch)))
	state := func() (flagged bool, indexes, packs int) {
		index, errIndex := v.store.Objects("/.tierfs/tail-", "")
		pack, errPack := v.store.Objects("/.tierfs/pack-", "")
		v.must(errors.Join(errIndex, errPack))
		return exists(v.backingPath(".tierfs/tails")), len(index), len(pack)
	}
	for _, at := range []point{"tails:set", "tails:clear", "tails:set:done", "tails:clear:done"} {
		on := at.step() == "tails:set"
		v.must(v.daemon.Kill())
		v.setBackup(fmt.Sprintf("enabled = %t\ninterval = \"2 s\"", on))
		v.must(v.killStart(at))
		if flagged, indexes, packs := state(); !flagged && indexes+packs > 0 {
			t.Fatalf("after a kill at %s, the disk does not know of %d indexes and %d packs", at, indexes, packs)
		}
		v.must(v.restart())
		v.must(v.eventually("the backup after a kill at "+at.name(), func() (bool, error) {
			flagged, indexes, packs := state()
			return flagged == on && (indexes > 0) == on && (packs > 0) == on, nil
		}))
	}
	v.check("after the kills")
}

// TestKilledKeeping kills the daemon at each step of keeping a deleted topic, and again at each step
// of its expiry. The topic is complete in between, and leaves nothing in the end.
func TestKilledKeeping(t *testing.T) {
	t.Parallel()
	v := newVolume(t, "", crash, through)
	keepFor := func(period string) { v.setBackup("enabled = true\nkeep_deleted = \"" + period + "\"") }
	keeping := around(keepingSteps)
	for i, expiring := range around(expiringSteps) {
		keepFor("1 d")
		v.must(v.restart())
		p := v.keepDeleted(keeping[i%len(keeping)])
		v.must(v.daemon.Kill())
		if step := expiring.step(); step == "keep:registry" || step == "keep:tombstone" {
			v.must(errors.Join(v.emptyState("tombstones"), v.emptyState("partitions"), v.emptyState("deleted")))
		}
		keepFor("0 s")
		v.must(v.killStart(expiring))
		v.must(v.restart())
		v.must(v.eventually("the expiry after a kill at "+expiring.name(), func() (bool, error) {
			objects, errObjects := v.store.Objects("/"+p.topic+"-0/", "")
			manifests, errManifests := v.store.Objects("/deleted-", "")
			return len(objects)+len(manifests) == 0, errors.Join(errObjects, errManifests)
		}))
		v.check("after the expiry")
		v.must(v.daemon.Kill())
	}
}

// keepDeleted deletes a new topic, with a kill at a point, and checks that the store keeps it.
func (v *volume) keepDeleted(at point) *partition {
	v.t.Helper()
	// The control has no topic id, so its objects are deleted. That shows that the collector has run.
	p, control := v.newPartition("kept"), v.newPartition("control")
	v.must(errors.Join(p.fillWithTopicID(), control.fill()))
	v.must(errors.Join(evictAll(v, p), evictAll(v, control)))
	together{victim: v}.kill(at, p.deleteTopic)
	v.compareAll("after a kill at " + at.name())
	if p.placed() {
		v.must(p.deleteTopic())
	}
	v.must(control.deleteTopic())
	v.must(v.eventually("the kept topic after a kill at "+at.name(), func() (bool, error) {
		if left, err := v.store.Objects("/"+control.topic+"-0/", ""); len(left) > 0 || err != nil {
			return false, err
		}
		r, err := v.daemon.Run(v.ctx, "topics", "--config", v.daemon.Config(), "--topic", p.topic, "--json")
		var report topicreport.Report
		if err != nil || r.Code != 0 || json.NewDecoder(strings.NewReader(r.Stdout)).Decode(&report) != nil {
			return false, err
		}
		return !report.Topics[0].Deleted.IsZero() && report.Topics[0].Partitions[0].Segments == sealed, nil
	}))
	return p
}

// emptyState removes the files in a directory of .tierfs.
func (v *volume) emptyState(dir string) error {
	files, err := filepath.Glob(v.backingPath(".tierfs/" + dir + "/*"))
	for _, file := range files {
		err = errors.Join(err, os.Remove(file))
	}
	return err
}
