package ctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// Eviction is one run of `tierfs evict`.
type Eviction struct {
	admin.EvictRequest
	DryRun bool
	Step   func(admin.EvictStep)
	Warn   func(string)
}

// Run evicts, or predicts the eviction. It fails if an error has kept a segment local. The result
// then describes the completed work.
func (e Eviction) Run(ctx context.Context, c *admin.Client) (result admin.EvictResult, err error) {
	if e.DryRun {
		result, err = c.PlanEviction(ctx, e.EvictRequest)
	} else {
		result, err = c.Evict(ctx, e.EvictRequest, e.Step)
		err = cmp.Or(err, EvictionError(result))
	}
	if err != nil {
		return result, err
	}
	return result, CheckTopics(ctx, config.DecodeTopicFilter(e.Topic), e.Warn, c) // only now has the daemon read all directories
}

// EvictionError returns an error if a failure or a problem of the mount has kept a segment local.
func EvictionError(result admin.EvictResult) error {
	if err := volumeops.RepairError(result); err != nil {
		return err
	}

	failures := []layout.Reason{status.ReasonFailing, status.ReasonEvictionFailed, status.ReasonUnreachable}
	for _, s := range result.Stayed {
		if slices.Contains(failures, layout.Reason(s.Reason)) {
			return fmt.Errorf("not all segments were evicted: %s; the daemon keeps retrying, see `tierfs status`", cmp.Or(result.Cause, health.ReasonLabel(s.Reason)))
		}
	}
	problems := []layout.Reason{status.ReasonBounds, status.ReasonHiddenFile, status.ReasonKey, status.ReasonAtRisk, status.ReasonInDoubt}
	for _, s := range result.Stayed {
		if slices.Contains(problems, layout.Reason(s.Reason)) {
			return fmt.Errorf("not all segments were evicted: %s; `tierfs status` shows the fix", health.ReasonLabel(s.Reason))
		}
	}
	return nil
}

// CheckTopics fails if no mount has a topic of a given name. It only warns if a pattern with
// wildcards matches nothing, because a script can run before its topics are created.
func CheckTopics(ctx context.Context, filter config.TopicFilter, warn func(string), mounts ...*admin.Client) error {
	if len(filter) == 0 {
		return nil
	}
	var points, topics []string
	for _, c := range mounts {
		s, err := c.Status(ctx, true)
		if err != nil {
			return err
		}
		points = append(points, s.Mountpoint)
		for _, t := range s.Topics {
			topics = append(topics, t.Name)
		}
	}
	for _, pattern := range filter.Unmatched(topics) {
		err := settings.NoTopicError(strings.Join(points, ", "), pattern, topics)
		if !strings.ContainsAny(pattern, "*?") {
			return err
		}
		warn(err.Error())
	}
	return nil
}
