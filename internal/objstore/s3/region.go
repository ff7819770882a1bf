package s3

import (
	"context"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tierfs/tierfs/internal/objstore"
)

// globalRegion selects Amazon's endpoint without a region, BUCKET.s3.amazonaws.com.
const globalRegion = "aws-global"

// currentDialect returns the dialect for the next request, and first looks up the bucket's region if
// that is unknown. New does not look it up, because a mount must start while the store is unreachable.
func (s *Store) currentDialect(ctx context.Context) (*dialect, error) {
	if d := s.dialect.Load(); !s.looksUpRegion || d.region != "" {
		return d, nil
	}

	region, err := s.bucketRegion(ctx)
	if err != nil {
		return nil, err
	}
	s.learn(func(d *dialect) { d.region = region })
	return s.dialect.Load(), nil
}

// bucketRegion asks Amazon S3 for the bucket's region. The response names the region even if it is a
// redirect or a denial, so the request needs no signature, which would depend on the region.
func (s *Store) bucketRegion(ctx context.Context) (string, error) {
	out, err := s.get.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.cfg.Bucket}, func(o *s3.Options) {
		o.Region = globalRegion
		o.Credentials = nil
	})
	status, header := response(err)
	region := header.Get("X-Amz-Bucket-Region")
	if err == nil {
		status, region = http.StatusOK, aws.ToString(out.BucketRegion)
	}

	switch {
	case region != "":
		return region, nil
	case status == 0, status == http.StatusTooManyRequests, status >= 500:
		return "", fmt.Errorf("store.s3.region is not set: %w", s.failure(ctx, "find the region of", s.cfg.Bucket, err))
	case status == http.StatusNotFound:
		return "", fmt.Errorf("%w: store.s3.bucket: Amazon S3 has no bucket %q; for another store set store.s3.endpoint, "+
			"and for GovCloud or China store.s3.region", objstore.ErrConfig, s.cfg.Bucket)
	}
	return "", fmt.Errorf("%w: set store.s3.region: %s returned %d without the bucket's region", objstore.ErrConfig, s.where, status)
}
