package s3

import (
	"context"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/wire"
)

// Inspect implements objstore.Inspector. It warns about versioning, object lock and lifecycle
// rules, and skips settings that the credentials may not read or that the store does not support.
func (s *Store) Inspect(ctx context.Context, prefix string) []string {
	var warnings []string
	if v, err := bucketSetting(ctx, s, s.get.GetBucketVersioning, &s3.GetBucketVersioningInput{Bucket: &s.cfg.Bucket}); err == nil &&
		v.Status == types.BucketVersioningStatusEnabled {
		warnings = append(warnings, "the bucket is versioned: deleted objects are billed until a lifecycle rule expires noncurrent versions")
	}
	if l, err := bucketSetting(ctx, s, s.get.GetObjectLockConfiguration, &s3.GetObjectLockConfigurationInput{Bucket: &s.cfg.Bucket}); err == nil &&
		l.ObjectLockConfiguration != nil && l.ObjectLockConfiguration.Rule != nil {
		warnings = append(warnings, "the bucket has object lock with a default retention: objects cannot be deleted until the retention ends")
	}
	l, err := bucketSetting(ctx, s, s.get.GetBucketLifecycleConfiguration, &s3.GetBucketLifecycleConfigurationInput{Bucket: &s.cfg.Bucket})
	if err != nil {
		return warnings
	}
	for _, rule := range l.Rules {
		if what := harm(rule, prefix); what != "" {
			warnings = append(warnings, fmt.Sprintf("lifecycle rule %q %s: it must not apply to the objects of tierfs", aws.ToString(rule.ID), what))
		}
	}
	return warnings
}

// bucketSetting reads one setting of the bucket with a method of the SDK's client.
func bucketSetting[In, Out any](ctx context.Context, s *Store, get func(context.Context, In, ...func(*s3.Options)) (Out, error), in In) (out Out, err error) {
	err = objstore.RetryThrottled(ctx, func() error {
		out, err = get(ctx, in, s.dialect.Load().options)
		return s.failure(ctx, "inspect", "", err)
	})
	return out, err
}

// harm describes the damage that a lifecycle rule does to objects below prefix, or returns "".
func harm(rule types.LifecycleRule, prefix string) string {
	if rule.Status != types.ExpirationStatusEnabled {
		return ""
	}
	//lint:ignore SA1019 rules that were made long ago have their prefix here
	below := aws.ToString(rule.Prefix)
	if rule.Filter != nil {
		below = aws.ToString(rule.Filter.Prefix)
		if rule.Filter.And != nil {
			below = aws.ToString(rule.Filter.And.Prefix)
		}
	}
	if !wire.Touches(below, prefix) {
		return ""
	}
	switch {
	case rule.Expiration != nil && (rule.Expiration.Days != nil || rule.Expiration.Date != nil):
		return "deletes objects"
	case slices.ContainsFunc(rule.Transitions, func(t types.Transition) bool { return isArchive(t.StorageClass) }):
		return "moves objects to an archive class"
	}
	return ""
}

// isArchive reports whether objects in a class must be restored before they can be read.
func isArchive[Class ~string](c Class) bool { return c == "GLACIER" || c == "DEEP_ARCHIVE" }
