package gcs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
)

// maxSoftDelete is the longest duration of soft delete that a bucket can have.
const maxSoftDelete = 90 * objstore.Day

// KeepsDeleted implements objstore.Service. The settings do not show that versioning or soft delete
// has been on, so it also lists the directory.
func (s *Store) KeepsDeleted(ctx context.Context, dir string) (kept []objstore.Kept, err error) {
	b, err := s.bucket(ctx)
	if err != nil {
		return nil, fmt.Errorf("the bucket's versioning and soft delete: %w", err)
	}
	unchanged := b.Metageneration == 1

	versions := value(b.Versioning).Enabled
	if !versions && !unchanged {
		err := s.eachObject(ctx, s.list.Objects.List(s.cfg.Bucket).Versions(true), dir, func(o storage.Object) bool {
			versions = o.TimeDeleted != ""
			return !versions
		})
		if err != nil {
			return nil, fmt.Errorf("the bucket's noncurrent versions: %w", err)
		}
	}
	lastDeletion := time.Now()
	if versions {
		until := versionsExpire(b, dir)
		kept = append(kept, objstore.Kept{What: objstore.NoncurrentVersions, Until: until})
		lastDeletion = later(lastDeletion, until) // an expired version becomes a soft-deleted object
	}

	var until time.Time
	if !unchanged {
		until, err = s.softDeletedUntil(ctx, b, dir)
		if err != nil {
			return nil, fmt.Errorf("the bucket's soft-deleted objects: %w", err)
		}
	}
	if n := value(b.SoftDeletePolicy).RetentionDurationSeconds; n > 0 {
		until = later(until, lastDeletion.Add(time.Duration(n)*time.Second))
	}
	if until.After(time.Now()) {
		kept = append(kept, objstore.Kept{What: objstore.SoftDeleted, Until: until})
	}
	return kept, nil
}

// versionsExpire returns when the versions in the directory dir that are noncurrent now must have
// expired, or zero if no rule expires all of them.
func versionsExpire(b *storage.Bucket, dir string) time.Time {
	var periods []time.Duration
	for _, rule := range rulesOf(b) {
		if deletesVersions(rule, dir) {
			periods = append(periods, objstore.Days(max(rule.Condition.DaysSinceNoncurrentTime, value(rule.Condition.Age))))
		}
	}
	if len(periods) == 0 {
		return time.Time{}
	}
	retained := time.Duration(value(b.RetentionPolicy).RetentionPeriod) * time.Second
	return objstore.RuleExpiry(max(slices.Min(periods), retained))
}

// softDeletedUntil returns when the last soft-deleted object in the directory dir expires. Each
// has the duration that the bucket had when it was deleted.
func (s *Store) softDeletedUntil(ctx context.Context, b *storage.Bucket, dir string) (until time.Time, err error) {
	var expiry string // the times have one format and zone
	err = s.eachObject(ctx, s.list.Objects.List(s.cfg.Bucket).SoftDeleted(true), dir, func(o storage.Object) bool {
		expiry = max(expiry, o.HardDeleteTime)
		return true
	})
	if err != nil && strings.Contains(err.Error(), "Soft delete policy is required") {
		// The bucket's last change may have turned soft delete off.
		changed, err := time.Parse(time.RFC3339, b.Updated)
		return changed.Add(maxSoftDelete), err
	}
	if err != nil || expiry == "" {
		return until, err
	}
	return time.Parse(time.RFC3339, expiry)
}

// eachObject visits the objects of a listing in the directory dir, until visit returns false.
func (s *Store) eachObject(ctx context.Context, call *storage.ObjectsListCall, dir string, visit func(storage.Object) bool) error {
	call.Prefix(objstore.DirPrefix(dir)).MaxResults(objstore.PageSize).Context(ctx)
	call.Fields("kind", "nextPageToken", "items(timeDeleted,hardDeleteTime)")
	for {
		var page *storage.Objects
		err := objstore.RetryThrottled(ctx, func() (err error) {
			page, err = getResource(ctx, s.creds, call)
			return s.failure(ctx, "list", dir, err)
		})
		if err != nil {
			return err
		}
		for _, o := range page.Items {
			if !visit(value(o)) {
				return nil
			}
		}
		if page.NextPageToken == "" {
			return nil
		}
		call.PageToken(page.NextPageToken)
	}
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
