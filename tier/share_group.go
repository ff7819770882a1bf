package tier

import (
	"time"

	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
)

// ShareByCluster as [Sharing.Group] stands for the id of the broker's cluster. Without one nothing is shared.
const ShareByCluster = "auto"

// Sharing says with which other volumes a volume shares the objects of segments that are the same in all of them.
type Sharing struct {
	// Group names these volumes, or is ShareByCluster. "": nothing is shared.
	Group string
	// Prefix begins the keys of shared objects.
	Prefix string
	// Asked: somebody chose the group. Otherwise only volumes share that were made by a version which does so by itself.
	Asked bool

	// Wait and ClaimFor are those of [share.Group]. 0: its defaults.
	Wait, ClaimFor time.Duration
}

// newGroup returns the volume's handle for the sharing protocol.
func newGroup(opt Options, id Identity) *share.Group {
	return &share.Group{
		Store: opt.Store, Volume: source.JoinKey(opt.Prefix, id.Name), ID: id.ID, NoClaims: opt.Unconditional,
		Wait: opt.Share.Wait, ClaimTTL: opt.Share.ClaimFor,
	}
}

// ShareGroup returns the name of the group with which the volume shares what it uploads from now on. "": it shares nothing.
func (v *Volume) ShareGroup() string {
	if v.owner.IsClone() { // a clone's uploads must not be taken for the original's
		return ""
	}
	s := v.opt.Share
	if v.opt.Store == nil || s.Group != ShareByCluster {
		return s.Group
	}
	broker := v.Broker()
	if broker == nil || !s.Asked && !v.owner.SharesByDefault() {
		return ""
	}
	cluster := broker.Cluster(func(name string) ([]byte, error) { return readSmallFile(v.root, name) })
	if !source.ValidGroup(cluster) {
		return ""
	}
	return cluster
}
