package gcs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Inspect warns about versioning, retention, soft delete, replication between regions, a
// hierarchical namespace and lifecycle rules. unread names the billed settings that could not be
// read, with the reason.
func (s *Store) Inspect(ctx context.Context, prefix string) (warnings, unread []string) {
	b, err := s.bucket(ctx)
	if err != nil {
		return nil, []string{"the bucket's versioning, soft delete and replication between regions " +
			"(the last two are on by default, and bill each uploaded byte): " + err.Error()}
	}

	settled := slices.ContainsFunc(rulesOf(b), func(rule lifecycleRule) bool {
		return deletesVersions(rule, prefix)
	})
	if value(b.Versioning).Enabled && !settled {
		warnings = append(warnings, "the bucket is versioned: deleted objects are billed until a lifecycle rule deletes noncurrent versions")
	}
	if n := value(b.RetentionPolicy).RetentionPeriod; n > 0 {
		warnings = append(warnings, fmt.Sprintf("the bucket has a retention policy: objects cannot be deleted or replaced for %v", time.Duration(n)*time.Second))
	}
	if b.DefaultEventBasedHold {
		warnings = append(warnings, "the bucket puts a hold on each new object: objects cannot be deleted or replaced")
	}
	if n := value(b.SoftDeletePolicy).RetentionDurationSeconds; n > 0 {
		warnings = append(warnings, fmt.Sprintf("the bucket has soft delete: deleted objects are billed for %v, "+
			"which adds the uploads of that time to the bill; `tierfs estimate DIR` shows them", time.Duration(n)*time.Second))
	}
	if b.LocationType == "multi-region" || b.LocationType == "dual-region" {
		warnings = append(warnings, fmt.Sprintf("the bucket is in the %s %s: replication between regions bills each uploaded byte, "+
			"which can cost more than tiering saves; prefer a bucket in one region", b.LocationType, b.Location))
	}
	if value(b.HierarchicalNamespace).Enabled {
		warnings = append(warnings, "the bucket has a hierarchical namespace: folders are left behind when their objects are deleted")
	}
	for _, rule := range harmful(rulesOf(b)) {
		if rule.Touches(prefix) && !slices.Contains(warnings, rule.Warning()) {
			warnings = append(warnings, rule.Warning())
		}
	}
	return warnings, nil
}

// lifecycleRule is a lifecycle rule of a bucket, without parts that can be nil.
type lifecycleRule struct {
	Action    storage.BucketLifecycleRuleAction
	Condition storage.BucketLifecycleRuleCondition
}

func rulesOf(b *storage.Bucket) (rules []lifecycleRule) {
	for _, entry := range value(b.Lifecycle).Rule {
		rule := value(entry)
		rules = append(rules, lifecycleRule{value(rule.Action), value(rule.Condition)})
	}
	return rules
}

func (s *Store) bucket(ctx context.Context) (b *storage.Bucket, err error) {
	err = objstore.RetryThrottled(ctx, func() error {
		b, err = getResource(ctx, s.creds, s.get.Buckets.Get(s.cfg.Bucket).Context(ctx))
		return s.failure(ctx, "inspect", "", err)
	})
	if errors.Is(err, objstore.ErrAuth) {
		return nil, fmt.Errorf("%w: the credentials lack storage.buckets.get", objstore.ErrAuth)
	}
	return b, err
}

// LifecycleRules returns the bucket's rules that delete objects. It is meant for tierfs itself;
// other programs use [Store.Inspect].
func (s *Store) LifecycleRules(ctx context.Context) ([]objstore.LifecycleRule, error) {
	b, err := s.bucket(ctx)
	if err != nil {
		return nil, err
	}
	return harmful(rulesOf(b)), nil
}

// harmful returns the rules that delete live objects, one for each of their prefixes. A change of
// storage class is harmless, because all classes can be read immediately.
func harmful(all []lifecycleRule) (rules []objstore.LifecycleRule) {
	for i, rule := range all {
		c := rule.Condition
		if rule.Action.Type != "Delete" || onlyNoncurrent(rule) || needsCustomTime(rule) {
			continue
		}
		r := objstore.LifecycleRule{Name: strconv.Itoa(i + 1), After: objstore.Days(value(c.Age)), Conditional: conditional(rule)}
		for _, prefix := range prefixesOf(rule) {
			r.Prefix = prefix
			rules = append(rules, r)
		}
	}
	return rules
}

// needsCustomTime reports whether a rule matches only objects with a custom time, which tierfs
// never sets.
func needsCustomTime(rule lifecycleRule) bool {
	return rule.Condition.DaysSinceCustomTime > 0 || rule.Condition.CustomTimeBefore != ""
}

func onlyNoncurrent(rule lifecycleRule) bool {
	c := rule.Condition
	notLive := c.IsLive != nil && !*c.IsLive
	return notLive || c.NumNewerVersions > 0 || c.DaysSinceNoncurrentTime > 0 || c.NoncurrentTimeBefore != ""
}

// conditional reports whether a rule depends on more than an object's age and prefix.
func conditional(rule lifecycleRule) bool {
	c := rule.Condition
	return c.CreatedBefore != "" || len(c.MatchesSuffix) > 0 || len(c.MatchesStorageClass) > 0
}

func prefixesOf(rule lifecycleRule) []string {
	if len(rule.Condition.MatchesPrefix) == 0 {
		return []string{""}
	}
	return rule.Condition.MatchesPrefix
}

// deletesVersions reports whether a rule deletes the noncurrent versions of all objects in the
// directory prefix. A deleted segment has no newer versions.
func deletesVersions(rule lifecycleRule, prefix string) bool {
	covers := func(rulePrefix string) bool { return strings.HasPrefix(prefix+"/", rulePrefix) }
	c := rule.Condition
	sparesSome := conditional(rule) || needsCustomTime(rule) || value(c.IsLive) || c.NumNewerVersions > 0 || c.NoncurrentTimeBefore != ""
	return rule.Action.Type == "Delete" && onlyNoncurrent(rule) && !sparesSome && slices.ContainsFunc(prefixesOf(rule), covers)
}

// PermissionName implements objstore.Service with the permissions of Google's roles.
func (s *Store) PermissionName(r objstore.Permission) string {
	return map[objstore.Permission]string{
		objstore.PermissionPut: "storage.objects.create", objstore.PermissionGet: "storage.objects.get",
		objstore.PermissionList: "storage.objects.list", objstore.PermissionDelete: "storage.objects.delete",
	}[r]
}
