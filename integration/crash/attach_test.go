//go:build nightly

package crash

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
)

// attachment is a plan with one topic whose objects are referenced, and one whose objects are copied.
type attachment struct {
	plan    attachplan.Plan
	file    string
	sources []*partition
	objects map[string]int64 // of the store, before any attach
}

// TestKilledAttaching kills the daemon at each step of an attach. The plan can be repeated
// immediately and then serves every byte, and nothing is left of it once it is discarded.
func TestKilledAttaching(t *testing.T) {
	t.Parallel()
	a := newAttachment(t)
	var v *volume
	for range rounds() {
		for _, at := range around(attachSteps) {
			if at.step() == attachSteps[0] {
				if v != nil {
					v.must(v.daemon.Kill())
				}
				v = newVolume(t, "", crash, through)
				v.useStore(a.sources[0].v.store, "off")
				v.format("new", 1)
				v.must(v.restart())
			}
			a.kill(v, at)
		}
	}
}

func newAttachment(t *testing.T) *attachment {
	a := &attachment{file: filepath.Join(t.TempDir(), "plan.json"), plan: attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Shift: 1, Target: attachplan.Target{Cluster: "new"},
	}}
	shared, private := newVolume(t, "", crash, through), newVolume(t, "", crash, through)
	shared.useStore(shared.store, "replicas")
	private.useStore(shared.store, "off")
	for i, v := range []*volume{shared, private} {
		v.format("old", i)
		v.must(v.restart())
		p := v.newPartition([]string{"referenced", "copied"}[i])
		v.must(errors.Join(p.fillWithTopicID(), evictAll(v, p), v.daemon.Stop()))
		a.sources = append(a.sources, p)
		a.plan.Topics = append(a.plan.Topics, attachplan.Topic{
			Name: "new-" + p.topic, SourceName: p.topic, SourceID: p.topic,
			Partitions: []attachplan.Partition{{Replicas: []int32{1}, End: int64(p.baseOffsets[sealed])}},
		})
	}
	a.plan.Source = attachplan.Source{Store: shared.store.URL(), Prefix: "tierfs", SharePrefix: "tierfs", Cluster: "old"}
	plan, err := a.plan.Marshal()
	shared.must(errors.Join(err, os.WriteFile(a.file, plan, 0o600)))
	a.objects, err = attachObjects(shared)
	shared.must(err)
	return a
}

// attachObjects returns the objects of the segments, and the confirmations.
func attachObjects(v *volume) (map[string]int64, error) {
	objects, err := v.store.Objects("-0/", "")
	confirmations, errConfirmations := v.store.Objects("/.tierfs/attach", "")
	maps.Copy(objects, confirmations)
	return objects, errors.Join(err, errConfirmations)
}

func (a *attachment) kill(v *volume, at point) {
	together{victim: v}.kill(at, func() error {
		_ = a.prepareAndDiscard(v, func() {}) // the kill makes it fail
		return nil
	})
	v.must(a.prepareAndDiscard(v, func() {
		for _, p := range a.sources {
			for i := range sealed {
				source, _ := p.v.ledger.of(p.log(i))
				if got, err := os.ReadFile(v.at("new-" + p.log(i))); err != nil || !bytes.Equal(got, shifttest.Served(source, a.plan.Shift)) {
					v.t.Fatalf("after a kill at %s, the attached %s is wrong: %v", at, p.log(i), err)
				}
			}
		}
		v.check("after a kill at " + at.name())
	}))
	var left []string
	var objects map[string]int64
	err := v.eventually("the cleanup after a kill at "+at.name(), func() (_ bool, err error) {
		left = nil
		for _, pattern := range []string{"new-", ".tierfs/attaches/", ".tierfs/intents/", ".tierfs/tombstones/", ".tierfs/planting/", ".tierfs/planted/"} {
			found, _ := filepath.Glob(v.backingPath(pattern + "[^.]*")) // the pattern is valid
			left = append(left, found...)
		}
		objects, err = attachObjects(v)
		return len(left) == 0 && maps.Equal(objects, a.objects), err
	})
	if err != nil {
		v.t.Fatalf("%v; the disk has %v, and the store has %v instead of %v", err, left, objects, a.objects)
	}
}

// prepareAndDiscard runs both commands while the broker's lock file is open, and calls between in
// between.
func (a *attachment) prepareAndDiscard(v *volume, between func()) error {
	lock, err := os.OpenFile(v.at(".lock"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer lock.Close()
	if _, err := v.daemon.Do(v.ctx, "attach", "--plan", a.file, v.daemon.Mountpoint()); err != nil {
		return err
	}
	between()
	_, err = v.daemon.Do(v.ctx, "attach", "--plan", a.file, "--discard", v.daemon.Mountpoint())
	return err
}
