package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/settings"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// sharedDir returns the directory of keys of the group with which the source shares by the settings; "": it shares nothing.
func sharedDir(c *config.Config, rules layout.Rules, root int) string {
	group := settings.Sharing(c).Group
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
	return share.GroupDir(settings.SharePrefix(c), group)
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
	text := fmt.Sprintf("%s, %s", human.Quantity(s.Segments, "segment"), human.Size(s.Bytes))
	if s.SavedBytes > 0 {
		text += fmt.Sprintf(", which saves about %s in the store", human.Size(s.SavedBytes))
	}
	if s.Group == "" {
		return text + "; the settings no longer name a group"
	}
	text += "; group " + s.Group
	switch n := len(s.Others); {
	case n == 0:
		return text + ", with no other volume yet"
	case n > namedOthers:
		return text + fmt.Sprintf(", with %s and %s", strings.Join(s.Others[:namedOthers], ", "), human.Quantity(int64(n-namedOthers), "other volume"))
	}
	return text + ", with " + strings.Join(s.Others, ", ")
}
