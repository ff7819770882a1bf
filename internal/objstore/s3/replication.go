package s3

import (
	"context"
	"errors"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tierfs/tierfs/internal/objstore"
)

// isReplicated reports whether a replication rule copies objects of the directory prefix.
func (s *Store) isReplicated(ctx context.Context, prefix string) (bool, error) {
	out, err := bucketSetting(ctx, s, s.get.GetBucketReplication, &s3.GetBucketReplicationInput{Bucket: &s.cfg.Bucket})
	if r, _ := errors.AsType[refusal](err); r.code == "ReplicationConfigurationNotFoundError" {
		return false, nil
	}
	if err != nil || out.ReplicationConfiguration == nil {
		return false, err
	}

	dir := objstore.DirPrefix(prefix)
	for _, rule := range out.ReplicationConfiguration.Rules {
		scope, tagged := replicationFilter(rule)
		overlaps := strings.HasPrefix(dir, scope) || strings.HasPrefix(scope, dir)
		if rule.Status == types.ReplicationRuleStatusEnabled && overlaps && !tagged {
			return true, nil
		}
	}
	return false, nil
}

// replicationFilter returns the prefix of a rule, and whether the rule requires a tag, which no object
// of tierfs has.
func replicationFilter(rule types.ReplicationRule) (prefix string, tagged bool) {
	switch f := rule.Filter; {
	case f == nil:
		//lint:ignore SA1019 rules that were made long ago have their prefix here
		return aws.ToString(rule.Prefix), false
	case f.And != nil:
		return aws.ToString(f.And.Prefix), len(f.And.Tags) > 0
	default:
		return aws.ToString(f.Prefix), f.Tag != nil && aws.ToString(f.Tag.Key) != ""
	}
}
