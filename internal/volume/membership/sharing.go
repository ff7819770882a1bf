package membership

import (
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
)

// ByCluster is the value of [Sharing.Group] that selects the id of the broker's cluster as the
// group. If the broker has no cluster id, nothing is shared.
const ByCluster = "auto"

// Sharing configures the group of volumes among which identical segments are deduplicated.
type Sharing struct {
	// Group is the name of the group, or ByCluster. If it is empty, nothing is shared.
	Group string
	// Prefix is the key prefix of shared objects.
	Prefix string
	// Asked is set if the operator chose the group explicitly. Otherwise ByCluster applies
	// only to volumes that were created by a version that shares by default.
	Asked bool

	// Wait and ClaimFor set Wait and ClaimTTL of [share.Group]. Zero selects the default.
	Wait, ClaimFor time.Duration
}

// GroupName returns the name of the group with which the volume shares its new uploads, or "" if
// it does not share them.
func (m *Member) GroupName() string {
	if m.opt.Owner.IsClone() { // a clone's uploads must not be taken for the original's
		return ""
	}
	s := m.Sharing
	if m.opt.Store == nil || s.Group != ByCluster {
		return s.Group
	}
	broker := m.opt.Broker()
	if broker == nil || broker.Kind() != layout.Kafka || (!s.Asked && !m.opt.Owner.SharesByDefault()) {
		return ""
	}
	return bucket.GroupOf(m.opt.Cluster())
}
