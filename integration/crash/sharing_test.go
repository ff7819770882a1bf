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
	for _, v := range []*volume{all.dies, all.lives} {
		v.useStore(all.dies.store, "replicas")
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
	a.dies.t, a.lives.t = t, t
	return a
}

// partitions creates the same new partition on both volumes.
func (a together) partitions() (dies, lives *partition) {
	return a.dies.newPartition("shared"), a.lives.newPartition("shared")
}

func (a together) uploading(at point) {
	dies, lives := a.partitions()
	a.kill(at, func() error { return errors.Join(dies.fill(), evict(a.dies, dies, 0)) })
	a.dies.must(errors.Join(dies.recover(), evictAll(a.dies, dies), lives.fill()))
	a.dies.must(evictAll(a.lives, lives))
	a.whole(dies)
}

func (a together) adopting(at point) {
	dies, lives := a.partitions()
	a.dies.must(errors.Join(lives.fill(), evictAll(a.lives, lives)))
	a.kill(at, func() error { return errors.Join(dies.fill(), evict(a.dies, dies, 0)) })
	a.dies.must(errors.Join(dies.recover(), evictAll(a.dies, dies)))
	a.whole(dies)
}

func (a together) deleting(at point) {
	dies, lives := a.partitions()
	a.dies.must(errors.Join(dies.fill(), lives.fill()))
	a.dies.must(errors.Join(evictAll(a.dies, dies), evictAll(a.lives, lives)))
	a.kill(at, dies.deleteTopic)
	a.dies.must(a.dies.eventually("the volume gives back what it had", func() (bool, error) {
		held, err := a.dies.store.Objects("/"+dies.topic+"-0/", ".ref")
		return len(held) == sealed, err
	}))
	a.whole(dies)
}

// whole reads all data of both volumes, mostly from the store. They must refer to one upload of
// each segment. A second upload may be pending deletion, because a volume that died after an upload
// and before its marker releases that upload.
func (a together) whole(p *partition) {
	a.dies.t.Helper()
	a.dies.must(a.dies.eventually("one upload of each segment", func() (bool, error) {
		refs, err := a.dies.store.Objects("/"+p.topic+"-0/", ".ref")
		held := map[string]bool{}
		for key := range refs {
			upload, _, _ := strings.Cut(path.Base(key), ".")
			held[upload] = true
		}
		return len(held) == sealed, err
	}))
	for _, v := range []*volume{a.dies, a.lives} {
		v.look("after the kill")
		v.check("after the kill")
	}
}
