package segments

import (
	"testing"

	"github.com/tierfs/tierfs/internal/format/backing"
)

// By default, a volume shares only if it has a cluster id and was created by a version that shares
// by default. An explicit setting applies to all volumes.
func TestShareGroup(t *testing.T) { bubble(t, testShareGroup) }

func testShareGroup(t *testing.T) {
	w := newWorld(t, 1)
	for _, tc := range []struct {
		about  string
		minted bool
		share  Sharing
		want   string
	}{
		{"cluster.id=abc-_1\n", true, Sharing{Group: ShareByCluster}, "abc-_1"},
		{"cluster.id=abc\n", false, Sharing{Group: ShareByCluster}, ""},
		{"cluster.id=abc\n", false, Sharing{Group: ShareByCluster, Asked: true}, "abc"},
		{"cluster.id=../x\n", true, Sharing{Group: ShareByCluster}, ""},
		{"node.id=1\n", true, Sharing{Group: ShareByCluster}, ""},
		{"cluster.id=abc\n", false, Sharing{Group: "mine"}, "mine"},
		{"cluster.id=abc\n", true, Sharing{}, ""},
	} {
		w.write("meta.properties", []byte(tc.about))
		id := w.v.Identity()
		w.do(backing.WriteJSON(w.v.StateDir(), backing.VolumeFile, backing.Identity{ID: id.ID, Name: id.Name, Shares: tc.minted}))
		w.tune = func(o *Options) { o.Share = tc.share }
		w.reopen()
		if got := w.v.ShareGroup(); got != tc.want {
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
