package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tierfs/tierfs/internal/objstore"
)

// LifecycleRules returns the bucket's rules that delete or archive objects, including the archive
// tiers of Intelligent-Tiering. It is meant for tierfs itself; other programs use [Store.Inspect].
func (s *Store) LifecycleRules(ctx context.Context) ([]objstore.LifecycleRule, error) {
	all, err := s.enabledRules(ctx)
	if err != nil {
		return nil, err
	}
	tiers, err := s.archiveTiers(ctx, all)
	return append(harmful(all), tiers...), err
}

// enabledRules returns the rules that can match an object of tierfs, which has no tags.
func (s *Store) enabledRules(ctx context.Context) (rules []types.LifecycleRule, err error) {
	in := &s3.GetBucketLifecycleConfigurationInput{Bucket: &s.cfg.Bucket}
	out, err := bucketSetting(ctx, s, s.get.GetBucketLifecycleConfiguration, in, expectRoot("LifecycleConfiguration"))
	r, _ := errors.AsType[refusal](err)
	switch {
	case r.code == "NoSuchLifecycleConfiguration":
		return nil, nil
	case r.code == "AccessDenied":
		return nil, fmt.Errorf("%w: the credentials lack s3:GetLifecycleConfiguration", objstore.ErrAuth)
	case errors.Is(err, objstore.ErrConfig) && r.status == 0, r.status == http.StatusNotImplemented:
		return nil, fmt.Errorf("%w: %s does not serve lifecycle rules", objstore.ErrUnsupported, s.where)
	case err != nil:
		return nil, err
	}
	for _, rule := range out.Rules {
		f := rule.Filter
		tagged := f != nil && ((f.Tag != nil && aws.ToString(f.Tag.Key) != "") || (f.And != nil && len(f.And.Tags) > 0))
		if rule.Status == types.ExpirationStatusEnabled && !tagged {
			rules = append(rules, rule)
		}
	}
	return rules, nil
}

// scopeOf converts the name and the filter of a rule.
func scopeOf(rule types.LifecycleRule) objstore.LifecycleRule {
	//lint:ignore SA1019 rules that were made long ago have their prefix here
	scope := objstore.LifecycleRule{Name: ruleName(aws.ToString(rule.ID)), Prefix: aws.ToString(rule.Prefix)}
	and := filterOf(rule)
	if and.Prefix != nil {
		scope.Prefix = *and.Prefix
	}
	// A low minimum size is common, and spares no ordinary segment.
	scope.Conditional = aws.ToInt64(and.ObjectSizeLessThan) > 0 || aws.ToInt64(and.ObjectSizeGreaterThan) > 1<<20
	return scope
}

// filterOf returns the conditions of a rule on an object's key and size.
func filterOf(rule types.LifecycleRule) types.LifecycleRuleAndOperator {
	switch f := rule.Filter; {
	case f == nil:
		return types.LifecycleRuleAndOperator{}
	case f.And != nil:
		return *f.And
	default:
		return types.LifecycleRuleAndOperator{Prefix: f.Prefix, ObjectSizeGreaterThan: f.ObjectSizeGreaterThan, ObjectSizeLessThan: f.ObjectSizeLessThan}
	}
}

func ruleName(id string) string {
	if id == "" {
		return ""
	}
	return strconv.Quote(id)
}

// harmful returns one rule for each action that deletes or archives the current version of objects.
func harmful(all []types.LifecycleRule) (rules []objstore.LifecycleRule) {
	for _, rule := range all {
		add := func(days *int32, date *time.Time, archive bool) {
			r := scopeOf(rule)
			r.After = objstore.Days(int64(aws.ToInt32(days)))
			r.Date = aws.ToTime(date)
			r.Archive = archive
			rules = append(rules, r)
		}
		if e := rule.Expiration; e != nil && (aws.ToInt32(e.Days) > 0 || e.Date != nil) {
			add(e.Days, e.Date, false)
		}
		for _, t := range rule.Transitions {
			if isArchive(t.StorageClass) {
				add(t.Days, t.Date, true)
			}
		}
	}
	return rules
}

// These match the parts of the header x-amz-expiration.
var (
	expiryDate = regexp.MustCompile(`expiry-date="([^"]*)"`)
	expiryRule = regexp.MustCompile(`rule-id="([^"]*)"`)
)

// expirationOfPut returns the rule in the response to a PUT that took the given time. The response
// does not say when the object was stored, so it is ignored if the upload may have spanned midnight.
func expirationOfPut(out *s3.PutObjectOutput, took time.Duration) *objstore.LifecycleRule {
	responded, _ := awsmiddleware.GetServerTime(out.ResultMetadata)
	sinceMidnight := responded.Sub(responded.Truncate(objstore.Day))
	if sinceMidnight <= took+time.Second {
		return nil
	}
	return expiration(out.Expiration, responded)
}

// expiration returns the rule in the header x-amz-expiration of an object that was stored at the given
// time, or nil. The store rounds the expiry up to the next midnight.
func expiration(header *string, stored time.Time) *objstore.LifecycleRule {
	date := expiryDate.FindStringSubmatch(aws.ToString(header))
	if date == nil {
		return nil
	}
	expiry, err := http.ParseTime(date[1])
	if err != nil || stored.IsZero() {
		return nil
	}
	rule := objstore.LifecycleRule{After: max(expiry.Sub(stored)-time.Second, 0).Truncate(objstore.Day)}
	if id := expiryRule.FindStringSubmatch(*header); id != nil {
		name, err := url.PathUnescape(id[1])
		if err != nil {
			name = id[1] // not every store encodes the id
		}
		rule.Name = ruleName(name)
	}
	return &rule
}
