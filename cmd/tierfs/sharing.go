package main

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// sharing returns with whom the settings let the volume share its objects.
func sharing(c *config.Config) tier.Sharing {
	if c.Store.Share == "off" {
		return tier.Sharing{}
	}
	return tier.Sharing{
		Group: c.Store.Share, Prefix: sharePrefix(c), Asked: c.Origin("store.share").Source != config.FromDefault,
	}
}

// sharePrefix begins the keys of shared objects.
func sharePrefix(c *config.Config) string { return cmp.Or(c.Store.SharePrefix, c.Store.Prefix) }

// sharedDir returns the directory of keys of the group with which the source shares by the settings; "": it shares nothing.
func sharedDir(c *config.Config, rules layout.Rules, root int) string {
	group := sharing(c).Group
	if group == tier.ShareByCluster {
		broker, ok := rules.(*layout.Broker)
		if !ok {
			return ""
		}
		group = broker.Cluster(func(name string) ([]byte, error) { return os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/%s", root, name)) })
	}
	if group == "" {
		return ""
	}
	return share.GroupDir(sharePrefix(c), group)
}

// savedBytes is about how many of the volume's shared bytes the store would have once more if it shared nothing. What the last comparison has found counts, unless the daemon has
// stored more since it began.
func savedBytes(shared int64, kept upload.Housekept, moved metrics.Moved) int64 {
	all, own := kept.SharedBytes, kept.SharedPart
	if n := moved.UploadedBytes + moved.AdoptedBytes; n > all {
		all, own = n, moved.UploadedBytes
	}
	if all == 0 {
		return 0
	}
	return int64(float64(shared) * (1 - float64(own)/float64(all)))
}

// sharedStatus converts what the background knows about sharing.
func sharedStatus(b *upload.Status) admin.Shared {
	s := admin.Shared{Group: b.Shared.Group, Segments: b.Shared.Segments, Bytes: b.Shared.Bytes, Others: b.Shared.Others, Ratio: b.Redundancy.Ratio}
	for _, d := range b.Redundancy.Diverged {
		s.Diverged = append(s.Diverged, admin.Diverged{Partition: d.Partition, Ratio: d.Ratio, Cause: string(d.Cause), Volume: d.Volume})
	}
	return s
}

// namedOthers is how many names of other volumes the status shows.
const namedOthers = 8

// sharedWith describes what a volume shares.
func sharedWith(s *admin.Shared) string {
	text := fmt.Sprintf("%s, %s", quantity(s.Segments, "segment"), size(s.Bytes))
	if s.SavedBytes > 0 {
		text += fmt.Sprintf(", which saves about %s in the store", size(s.SavedBytes))
	}
	if s.Group == "" {
		return text + "; the settings no longer name a group"
	}
	text += "; group " + s.Group
	switch n := len(s.Others); {
	case n == 0:
		return text + ", with no other volume yet"
	case n > namedOthers:
		return text + fmt.Sprintf(", with %s and %s", strings.Join(s.Others[:namedOthers], ", "), quantity(int64(n-namedOthers), "other volume"))
	}
	return text + ", with " + strings.Join(s.Others, ", ")
}
