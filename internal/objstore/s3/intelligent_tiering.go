package s3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tierfs/tierfs/internal/objstore"
)

const intelligentTiering = "INTELLIGENT_TIERING"

// archiveTiers returns a rule for each Intelligent-Tiering configuration that can archive segments.
// Such a configuration counts the days since the last read, and most segments are never read.
//
// It applies only to objects of that storage class. Without store.s3.storage_class, the bucket's
// default may be that class, so the rules are conditional, and a store may refuse the request.
func (s *Store) archiveTiers(ctx context.Context, lifecycleRules []types.LifecycleRule) (rules []objstore.LifecycleRule, err error) {
	inClass := strings.EqualFold(s.cfg.StorageClass, intelligentTiering) || slices.ContainsFunc(lifecycleRules, movesToTiering)
	if !inClass && s.cfg.StorageClass != "" {
		return nil, nil
	}

	in := &s3.ListBucketIntelligentTieringConfigurationsInput{Bucket: &s.cfg.Bucket}
	for {
		out, err := bucketSetting(ctx, s, s.get.ListBucketIntelligentTieringConfigurations, in)
		switch {
		case err == nil:
		case objstore.Retryable(err):
			return nil, err
		case inClass && errors.Is(err, objstore.ErrAuth):
			return nil, fmt.Errorf("%w: the credentials lack s3:GetIntelligentTieringConfiguration", objstore.ErrAuth)
		default:
			return nil, ctx.Err()
		}

		for _, c := range out.IntelligentTieringConfigurationList {
			rule, ok := tieringRule(c)
			if ok {
				rule.Conditional = !inClass
				rules = append(rules, rule)
			}
		}
		in.ContinuationToken = out.NextContinuationToken
		if aws.ToString(in.ContinuationToken) == "" || len(out.IntelligentTieringConfigurationList) == 0 {
			return rules, nil
		}
	}
}

func movesToTiering(rule types.LifecycleRule) bool {
	return slices.ContainsFunc(rule.Transitions, func(t types.Transition) bool { return t.StorageClass == intelligentTiering })
}

// tieringRule converts a configuration. ok is false if it matches no object of tierfs, which has no tags.
func tieringRule(c types.IntelligentTieringConfiguration) (rule objstore.LifecycleRule, ok bool) {
	if c.Status != types.IntelligentTieringStatusEnabled || len(c.Tierings) == 0 {
		return rule, false
	}
	rule = objstore.LifecycleRule{Name: ruleName(aws.ToString(c.Id)) + " (Intelligent-Tiering)", Archive: true}
	first := slices.MinFunc(c.Tierings, func(a, b types.Tiering) int { return int(aws.ToInt32(a.Days) - aws.ToInt32(b.Days)) })
	rule.After = objstore.Days(int64(aws.ToInt32(first.Days)))

	switch f := c.Filter; {
	case f == nil:
		return rule, true
	case f.And != nil:
		rule.Prefix = aws.ToString(f.And.Prefix)
		return rule, len(f.And.Tags) == 0
	default:
		rule.Prefix = aws.ToString(f.Prefix)
		return rule, f.Tag == nil
	}
}
