package gcs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/gcs/form"
)

// Inspect implements objstore.Inspector. It warns about versioning, retention, soft delete, a
// hierarchical namespace and lifecycle rules. It returns no warnings without the permission to read
// the bucket's settings (storage.buckets.get).
func (s *Store) Inspect(ctx context.Context, prefix string) []string {
	b, err := s.bucket(ctx)
	if err != nil {
		return nil
	}
	var warnings []string
	settled := slices.ContainsFunc(b.Lifecycle.Rules, func(rule lifecycleRule) bool {
		return deletesVersions(rule, prefix)
	})
	if b.Versioning.Enabled && !settled {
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
	for _, rule := range harmful(b.Lifecycle.Rules) {
		if rule.Touches(prefix) && !slices.Contains(warnings, rule.Warning()) {
			warnings = append(warnings, rule.Warning())
		}
	}
	return warnings
}

// bucketResource is form.Bucket with more conditions of the lifecycle rules. The type of form.Rule's
// conditions is released, and cannot get further fields.
type bucketResource struct {
	form.Bucket
	Lifecycle struct {
		Rules []lifecycleRule `json:"rule"`
	} `json:"lifecycle"`
}

// lifecycleRule has the service's field names, which the JSON decoder matches in any case.
type lifecycleRule struct {
	Action    struct{ Type string }
	Condition struct {
		IsLive                                                              *bool // nil matches both live and noncurrent versions
		Age, NumNewerVersions, DaysSinceNoncurrentTime, DaysSinceCustomTime int64
		CreatedBefore, NoncurrentTimeBefore, CustomTimeBefore               string
		MatchesPrefix, MatchesSuffix, MatchesStorageClass                   []string
	}
}

func (s *Store) bucket(ctx context.Context) (b bucketResource, err error) {
	err = objstore.RetryThrottled(ctx, func() error {
		return s.failure(ctx, "inspect", "", s.getResource(ctx, s.get, s.bucketURL()+"?prettyPrint=false", &b))
	})
	return b, err
}

// LifecycleRules returns the bucket's rules that delete objects. It is meant for tierfs itself;
// other programs use [Store.Inspect].
func (s *Store) LifecycleRules(ctx context.Context) ([]lifecycle.Rule, error) {
	b, err := s.bucket(ctx)
	if errors.Is(err, objstore.ErrAuth) {
		return nil, fmt.Errorf("%w: the credentials lack storage.buckets.get", objstore.ErrAuth)
	}
	return harmful(b.Lifecycle.Rules), err
}

// harmful returns the rules that delete live objects, one for each of their prefixes. A change of
// storage class is harmless, because all classes can be read immediately.
func harmful(all []lifecycleRule) (rules []lifecycle.Rule) {
	for i, rule := range all {
		c := rule.Condition
		customTime := c.DaysSinceCustomTime > 0 || c.CustomTimeBefore != "" // tierfs sets none
		if rule.Action.Type != "Delete" || onlyNoncurrent(rule) || customTime {
			continue
		}
		r := lifecycle.Rule{Name: strconv.Itoa(i + 1), After: lifecycle.Days(c.Age), Conditional: conditional(rule)}
		for _, prefix := range prefixesOf(rule) {
			r.Prefix = prefix
			rules = append(rules, r)
		}
	}
	return rules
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
	return rule.Action.Type == "Delete" && onlyNoncurrent(rule) && rule.Condition.NumNewerVersions == 0 &&
		!conditional(rule) && slices.ContainsFunc(prefixesOf(rule), covers)
}
