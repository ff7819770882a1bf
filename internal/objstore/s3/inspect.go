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

// Inspect warns about ignored variables of the SDK, versioning, replication, object lock and
// lifecycle rules. unread names the billed settings that could not be read, each with the reason.
func (s *Store) Inspect(ctx context.Context, prefix string) (warnings, unread []string) {
	warnings = slices.Clone(s.ignored)
	rules, rulesErr := s.enabledRules(ctx)
	v, err := bucketSetting(ctx, s, s.get.GetBucketVersioning, &s3.GetBucketVersioningInput{Bucket: &s.cfg.Bucket})
	if err == nil && isRclone(v.ResultMetadata) {
		return append(warnings, "the server is `rclone serve s3`, which does not replace objects atomically: use it only for tests"), nil
	}
	unread = unreadSetting("versioning", "s3:GetBucketVersioning", err)
	versioned := err == nil && v.Status == types.BucketVersioningStatusEnabled
	if versioned {
		warnings = append(warnings, versioningWarnings(covering(rules, prefix), rulesErr, isSeaweedFS(v.ResultMetadata))...)
	}

	if versioned || err != nil { // replication requires versioning
		replicated, err := s.isReplicated(ctx, prefix)
		unread = append(unread, unreadSetting("replication", "s3:GetReplicationConfiguration", err)...)
		if replicated {
			warnings = append(warnings, "the bucket has a replication rule: each uploaded byte is billed again in the copy, "+
				"and for its transfer if the copy is in another region")
		}
	}

	locked, _ := s.defaultRetention(ctx) // the probe has shown that it can delete
	if locked > 0 {
		warnings = append(warnings, "the bucket has object lock with a default retention: deleted objects are kept and billed until the retention ends")
	}
	tiers, _ := s.archiveTiers(ctx, rules) // the probe gets the error from LifecycleRules
	for _, rule := range append(harmful(rules), tiers...) {
		if rule.Touches(prefix) {
			warnings = append(warnings, rule.Warning())
		}
	}
	return warnings, unread
}

// settingError says why the request for a setting has failed. It returns nil if the request has
// succeeded, or if the store does not have such a setting.
func settingError(name, permission string, err error) error {
	if err == nil || errors.Is(err, objstore.ErrUnsupported) {
		return nil
	}
	if r, _ := errors.AsType[refusal](err); r.code == "AccessDenied" {
		err = fmt.Errorf("%w: the credentials lack %s", objstore.ErrAuth, permission)
	}
	return fmt.Errorf("the bucket's %s: %w", name, err)
}

// unreadSetting is [settingError] as a line of [Store.Inspect].
func unreadSetting(name, permission string, err error) []string {
	if err := settingError(name, permission, err); err != nil {
		return []string{err.Error()}
	}
	return nil
}

// covering returns the rules that match every object in the directory prefix.
func covering(rules []types.LifecycleRule, prefix string) []types.LifecycleRule {
	return slices.DeleteFunc(slices.Clone(rules), func(rule types.LifecycleRule) bool {
		scope := scopeOf(rule)
		return scope.Conditional || !strings.HasPrefix(prefix+"/", scope.Prefix)
	})
}

// versioningWarnings returns the warnings about a versioned bucket that its rules do not settle.
// unread is why the rules could not be read, or nil.
func versioningWarnings(rules []types.LifecycleRule, unread error, seaweedFS bool) (warnings []string) {
	settled := slices.ContainsFunc(rules, expiresVersions)
	var expiresMarkers bool
	for _, rule := range rules {
		if e := rule.Expiration; e != nil && aws.ToBool(e.ExpiredObjectDeleteMarker) {
			expiresMarkers = true
		}
	}
	if !settled {
		warning := "the bucket is versioned: deleted objects are billed until a lifecycle rule expires noncurrent versions"
		if unread != nil {
			warning += " (tierfs cannot see whether there is such a rule: " + unread.Error() + ")"
		}
		warnings = append(warnings, warning)
	}
	if seaweedFS && !(settled && expiresMarkers) {
		warnings = append(warnings, "SeaweedFS omits objects from the listing of a directory in which 65,000 delete markers "+
			"and objects have accumulated: use a bucket without versioning, or add a lifecycle rule that expires noncurrent versions and delete markers")
	}
	return warnings
}

// bucketSetting reads one setting of the bucket with a method of the SDK's client.
func bucketSetting[In, Out any](ctx context.Context, s *Store, get func(context.Context, In, ...func(*s3.Options)) (Out, error), in In, options ...func(*s3.Options)) (out Out, err error) {
	err = objstore.RetryThrottled(ctx, func() error {
		d, err := s.currentDialect(ctx)
		if err != nil {
			return err
		}
		out, err = get(ctx, in, append(options, d.options)...)
		return s.failure(ctx, "inspect", "", err)
	})
	return out, err
}

// isArchive reports whether objects in a class must be restored before they can be read.
func isArchive[Class ~string](c Class) bool { return c == "GLACIER" || c == "DEEP_ARCHIVE" }

// PermissionName implements objstore.Service with the IAM action names, which most other stores
// use in their policies too.
func (s *Store) PermissionName(r objstore.Permission) string {
	return map[objstore.Permission]string{
		objstore.PermissionPut: "s3:PutObject", objstore.PermissionGet: "s3:GetObject",
		objstore.PermissionList: "s3:ListBucket", objstore.PermissionDelete: "s3:DeleteObject",
	}[r]
}
