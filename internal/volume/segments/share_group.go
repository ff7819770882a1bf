package segments

import (
	"time"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/share"
)

// ShareByCluster is the value of [Sharing.Group] that selects the id of the broker's cluster as the
// group. If the broker has no cluster id, nothing is shared.
const ShareByCluster = "auto"

// Sharing configures the group of volumes among which identical segments are deduplicated.
type Sharing struct {
	// Group is the name of the group, or ShareByCluster. If it is empty, nothing is shared.
	Group string
	// Prefix is the key prefix of shared objects.
	Prefix string
	// Asked is set if the operator chose the group explicitly. Otherwise ShareByCluster applies
	// only to volumes that were created by a version that shares by default.
	Asked bool

	// Wait and ClaimFor set Wait and ClaimTTL of [share.Group]. Zero selects the default.
	Wait, ClaimFor time.Duration
}

// newGroup returns the volume's handle for the sharing protocol.
func newGroup(opt Options, id Identity) *share.Group {
	return &share.Group{
		Store: opt.Store, Volume: storefmt.JoinKey(opt.Prefix, id.Name), ID: id.ID, NoClaims: opt.Unconditional,
		Wait: opt.Share.Wait, ClaimTTL: opt.Share.ClaimFor,
	}
}

// ShareGroup returns the name of the group with which the volume shares its new uploads, or "" if
// it does not share them.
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
	if !backing.ValidGroup(cluster) {
		return ""
	}
	return cluster
}
