package gcs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/gcs/form"
	"github.com/tierfs/tierfs/objstore/wire"
)

// Inspect implements objstore.Inspector. It warns about versioning, retention, soft delete, a
// hierarchical namespace and lifecycle rules. It returns no warnings without the permission to read
// the bucket's settings (storage.buckets.get).
func (s *Store) Inspect(ctx context.Context, prefix string) []string {
	var b form.Bucket
	err := objstore.RetryThrottled(ctx, func() error {
		return s.failure(ctx, "inspect", "", s.getResource(ctx, s.get, s.bucketURL()+"?prettyPrint=false", &b))
	})
	if err != nil {
		return nil
	}
	var warnings []string
	if b.Versioning.Enabled {
		warnings = append(warnings, "the bucket is versioned: deleted objects are billed until a lifecycle rule deletes noncurrent versions")
	}
	if n := b.RetentionPolicy.Seconds; n > 0 {
		warnings = append(warnings, fmt.Sprintf("the bucket has a retention policy: objects cannot be deleted or replaced for %v", time.Duration(n)*time.Second))
	}
	if b.DefaultEventBasedHold {
		warnings = append(warnings, "the bucket puts a hold on each new object: objects cannot be deleted or replaced")
	}
	if n := b.SoftDeletePolicy.Seconds; n > 0 {
		warnings = append(warnings, fmt.Sprintf("the bucket has soft delete: deleted objects are billed for %v", time.Duration(n)*time.Second))
	}
	if b.HierarchicalNamespace.Enabled {
		warnings = append(warnings, "the bucket has a hierarchical namespace: folders are left behind when their objects are deleted")
	}
	for i, rule := range b.Lifecycle.Rules {
		if what := harm(rule, prefix); what != "" {
			warnings = append(warnings, fmt.Sprintf("lifecycle rule %d %s: it must not apply to the objects of tierfs", i+1, what))
		}
	}
	return warnings
}

// harm describes the damage that a lifecycle rule does to objects below prefix, or returns "". A
// change of storage class is harmless, because all classes can be read immediately.
func harm(rule form.Rule, prefix string) string {
	c := rule.Condition
	if c.IsLive != nil && !*c.IsLive || c.NumNewerVersions > 0 || c.DaysSinceNoncurrentTime > 0 || c.NoncurrentTimeBefore != "" ||
		c.DaysSinceCustomTime > 0 || c.CustomTimeBefore != "" {
		return "" // tierfs uses neither noncurrent versions nor custom times
	}
	touches := func(below string) bool { return wire.Touches(below, prefix) }
	if len(c.MatchesPrefix) > 0 && !slices.ContainsFunc(c.MatchesPrefix, touches) {
		return ""
	}
	if rule.Action.Type == "Delete" {
		return "deletes objects"
	}
	return ""
}
