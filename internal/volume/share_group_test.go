package volume

import (
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

// By default, a volume shares only if it has a cluster id and was created by a version that shares
// by default. An explicit setting applies to all volumes.
func TestShareGroup(t *testing.T) { bubble(t, testShareGroup) }

func testShareGroup(t *testing.T) {
	w := newWorld(t, 1)
	for _, tc := range []struct {
		about  string
		minted bool
		share  membership.Sharing
		want   string
	}{
		{"cluster.id=abc-_1\n", true, membership.Sharing{Group: membership.ByCluster}, "abc-_1"},
		{"cluster.id=abc\n", false, membership.Sharing{Group: membership.ByCluster}, ""},
		{"cluster.id=abc\n", false, membership.Sharing{Group: membership.ByCluster, Asked: true}, "abc"},
		{"cluster.id=../x\n", true, membership.Sharing{Group: membership.ByCluster}, "id-bd15ffc83bbfd04de92d0c4f2d7e1749"},
		{"node.id=1\n", true, membership.Sharing{Group: membership.ByCluster}, ""},
		{"cluster.id=abc\n", false, membership.Sharing{Group: "mine"}, "mine"},
		{"cluster.id=abc\n", true, membership.Sharing{}, ""},
	} {
		w.write("meta.properties", []byte(tc.about))
		id := w.v.Owner.Identity()
		w.do(backing.WriteJSON(w.v.Disk.State, backing.VolumeFile, backing.Identity{ID: id.ID, Name: id.Name, Shares: tc.minted}))
		w.tune = func(o *Options) { o.Share = tc.share }
		w.reopen()
		if got := w.v.Member.GroupName(); got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}

// A partition has the same name on every replica, whatever its broker does with the directory.
func TestReplicaPath(t *testing.T) { bubble(t, testReplicaPath) }

func testReplicaPath(t *testing.T) {
	w := newWorld(t, 1)
	p := w.partition("t-0")
	for _, path := range []string{"t-0", "t-0.6f3c1cbb1f9f4f7d9f7d0a1b2c3d4e5f-future", "t-0.6f3c1cbb1f9f4f7d9f7d0a1b2c3d4e5f-delete"} {
		p.path = path
		if got := p.replicaPath(); got != "t-0" {
			t.Errorf("%s: %s", path, got)
		}
	}
}
