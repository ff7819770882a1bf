package mountctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/mount/health"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// EvictionError returns an error if a failure or a problem of the mount has kept a segment local.
func EvictionError(result admin.EvictResult) error {
	failures := []layout.Reason{upload.ReasonFailing, upload.ReasonEvictionFailed, segments.ReasonUnreachable}
	for _, s := range result.Stayed {
		if slices.Contains(failures, layout.Reason(s.Reason)) {
			return fmt.Errorf("not all segments were evicted: %s; the daemon keeps retrying, see `tierfs status`", cmp.Or(result.Cause, health.ReasonLabel(s.Reason)))
		}
	}
	problems := []layout.Reason{tier.ReasonBounds, tier.ReasonHiddenFile, tier.ReasonKey, upload.ReasonAtRisk, upload.ReasonInDoubt}
	for _, s := range result.Stayed {
		if slices.Contains(problems, layout.Reason(s.Reason)) {
			return fmt.Errorf("not all segments were evicted: %s; `tierfs status` shows the fix", health.ReasonLabel(s.Reason))
		}
	}
	return nil
}

// CheckTopic fails if the mount has no topic of that name. It only warns if a pattern with
// wildcards matches nothing, because a script can run before its topics are created.
func CheckTopic(ctx context.Context, c *admin.Client, pattern string, warn func(string)) error {
	if pattern == "" {
		return nil
	}
	s, err := c.Status(ctx, true)
	if err != nil {
		return err
	}
	var topics []string
	for _, t := range s.Topics {
		topics = append(topics, t.Name)
	}
	if settings.AnyMatches(pattern, topics) {
		return nil
	}
	err = settings.NoTopicError(s.Mountpoint, pattern, topics)
	if !strings.ContainsAny(pattern, "*?") {
		return err
	}
	warn(err.Error())
	return nil
}
