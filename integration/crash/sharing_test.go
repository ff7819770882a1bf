//go:build nightly

package crash

import (
	"errors"
	"path"
	"strings"
	"testing"
)

func newTogether(t *testing.T) together {
	t.Helper()
	all := together{newVolume(t, "", crash, through), newVolume(t, "", crash, through)}
	for _, v := range []*volume{all.victim, all.survivor} {
		v.useStore(all.victim.store, "replicas")
		v.must(v.restart())
	}
	return all
}

// TestKilledSharing kills a volume at each step of sharing: while it uploads, while it adopts
// another volume's upload, and while it releases its reference. The volume resumes immediately,
// both volumes refer to one upload of each segment, and neither loses a byte.
func TestKilledSharing(t *testing.T) {
	t.Parallel()
	all := newTogether(t)
	for range rounds() {
		for _, at := range around([]string{"share:look", "share:registry", "share:hold", "upload:intent", "upload:record"}) {
			t.Run("upload/"+at.name(), func(t *testing.T) { all.in(t).uploading(at) })
			t.Run("adopt/"+at.name(), func(t *testing.T) { all.in(t).adopting(at) })
		}
		for _, at := range around([]string{"retire:release"}) {
			t.Run("delete/"+at.name(), func(t *testing.T) { all.in(t).deleting(at) })
		}
	}
}

// in is both volumes for a subtest.
func (a together) in(t *testing.T) together {
	a.victim.t, a.survivor.t = t, t
	return a
}

// partitions creates the same new partition on both volumes.
func (a together) partitions() (victim, survivor *partition) {
	return a.victim.newPartition("shared"), a.survivor.newPartition("shared")
}

func (a together) uploading(at point) {
	victim, survivor := a.partitions()
	a.kill(at, func() error { return errors.Join(victim.fill(), evict(a.victim, victim, 0)) })
	a.victim.must(errors.Join(victim.recover(), evictAll(a.victim, victim), survivor.fill()))
	a.victim.must(evictAll(a.survivor, survivor))
	a.whole(victim)
}

func (a together) adopting(at point) {
	victim, survivor := a.partitions()
	a.victim.must(errors.Join(survivor.fill(), evictAll(a.survivor, survivor)))
	a.kill(at, func() error { return errors.Join(victim.fill(), evict(a.victim, victim, 0)) })
	a.victim.must(errors.Join(victim.recover(), evictAll(a.victim, victim)))
	a.whole(victim)
}

func (a together) deleting(at point) {
	victim, survivor := a.partitions()
	a.victim.must(errors.Join(victim.fill(), survivor.fill()))
	a.victim.must(errors.Join(evictAll(a.victim, victim), evictAll(a.survivor, survivor)))
	a.kill(at, victim.deleteTopic)
	a.victim.must(a.victim.eventually("the volume gives back what it had", func() (bool, error) {
		stored, err := a.victim.store.Objects("/"+victim.topic+"-0/", ".ref")
		return len(stored) == sealed, err
	}))
	a.whole(victim)
}

// whole reads all data of both volumes, mostly from the store. They must refer to one upload of
// each segment. A second upload may be pending deletion, because a volume that died after an upload
// and before its marker releases that upload.
func (a together) whole(p *partition) {
	a.victim.t.Helper()
	a.victim.must(a.victim.eventually("one upload of each segment", func() (bool, error) {
		refs, err := a.victim.store.Objects("/"+p.topic+"-0/", ".ref")
		stored := map[string]bool{}
		for key := range refs {
			upload, _, _ := strings.Cut(path.Base(key), ".")
			stored[upload] = true
		}
		return len(stored) == sealed, err
	}))
	for _, v := range []*volume{a.victim, a.survivor} {
		v.compareAll("after the kill")
		v.check("after the kill")
	}
}
