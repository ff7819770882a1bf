package s3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tierfs/tierfs/internal/objstore"
)

// KeepsDeleted implements objstore.Service.
func (s *Store) KeepsDeleted(ctx context.Context, dir string) ([]objstore.Kept, error) {
	v, err := bucketSetting(ctx, s, s.get.GetBucketVersioning, &s3.GetBucketVersioningInput{Bucket: &s.cfg.Bucket})
	if err != nil {
		return nil, settingError("versioning", "s3:GetBucketVersioning", err)
	}
	if v.Status == "" {
		return nil, nil
	}

	var listErr error
	if v.Status == types.BucketVersioningStatusSuspended {
		found, err := s.hasNoncurrent(ctx, dir)
		if err == nil && !found {
			return nil, nil
		}
		listErr = settingError("noncurrent versions", "s3:ListBucketVersions", err)
	}

	until, err := s.versionsExpire(ctx, dir)
	if until.IsZero() && (err != nil || listErr != nil) {
		return nil, errors.Join(err, listErr)
	}
	return []objstore.Kept{{What: objstore.NoncurrentVersions, Until: until}}, nil
}

// hasNoncurrent lists the directory dir up to its first noncurrent version.
func (s *Store) hasNoncurrent(ctx context.Context, dir string) (bool, error) {
	in := &s3.ListObjectVersionsInput{Bucket: &s.cfg.Bucket, Prefix: new(objstore.DirPrefix(dir))}
	for {
		out, err := bucketSetting(ctx, s, s.put.ListObjectVersions, in, expectRoot("ListVersionsResult"))
		if err != nil {
			return true, err
		}
		found := slices.ContainsFunc(out.Versions, func(v types.ObjectVersion) bool { return !aws.ToBool(v.IsLatest) })
		if found || !aws.ToBool(out.IsTruncated) {
			return found, nil
		}
		if aws.ToString(out.NextKeyMarker) == "" {
			return true, fmt.Errorf("%w: a truncated page has no marker", objstore.ErrTransient)
		}
		in.KeyMarker = out.NextKeyMarker
		in.VersionIdMarker = out.NextVersionIdMarker
	}
}

// versionsExpire returns when the versions in the directory dir that are noncurrent now must have
// expired, or zero if no rule expires all of them.
func (s *Store) versionsExpire(ctx context.Context, dir string) (time.Time, error) {
	rules, err := s.enabledRules(ctx)
	if err != nil {
		return time.Time{}, settingError("lifecycle rules", "s3:GetLifecycleConfiguration", err)
	}
	var periods []time.Duration
	for _, rule := range covering(rules, dir) {
		if expiresVersions(rule) && aws.ToInt64(filterOf(rule).ObjectSizeGreaterThan) == 0 {
			periods = append(periods, objstore.Days(int64(aws.ToInt32(rule.NoncurrentVersionExpiration.NoncurrentDays))))
		}
	}
	if len(periods) == 0 {
		return time.Time{}, nil
	}

	locked, err := s.defaultRetention(ctx) // no rule expires a locked version
	if err != nil {
		return time.Time{}, settingError("Object Lock", "s3:GetBucketObjectLockConfiguration", err)
	}
	return objstore.RuleExpiry(max(slices.Min(periods), locked)), nil
}

// expiresVersions reports whether a rule expires all noncurrent versions of the objects that it
// matches. A rule that keeps a number of versions keeps the only version of each deleted segment.
func expiresVersions(rule types.LifecycleRule) bool {
	e := rule.NoncurrentVersionExpiration
	return e != nil && aws.ToInt32(e.NewerNoncurrentVersions) == 0
}

// defaultRetention returns how long Object Lock protects a new version.
func (s *Store) defaultRetention(ctx context.Context) (time.Duration, error) {
	in := &s3.GetObjectLockConfigurationInput{Bucket: &s.cfg.Bucket}
	out, err := bucketSetting(ctx, s, s.get.GetObjectLockConfiguration, in)
	r, _ := errors.AsType[refusal](err)
	if r.code == "ObjectLockConfigurationNotFoundError" || errors.Is(err, objstore.ErrUnsupported) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}

	lock := out.ObjectLockConfiguration
	if lock == nil || lock.Rule == nil || lock.Rule.DefaultRetention == nil {
		return 0, nil
	}
	period := lock.Rule.DefaultRetention
	return objstore.Days(int64(aws.ToInt32(period.Days)) + 366*int64(aws.ToInt32(period.Years))), nil
}
