package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// GetRange implements objstore.Store with one ranged GetObject. The response must have exactly
// the requested range. Its status may be 200 instead of 206, as that of `rclone serve s3` is.
func (s *Store) GetRange(parent context.Context, key string, off, n int64) (io.ReadCloser, error) {
	r := transport.Range{Key: key, Off: off, Len: n, Stall: s.stall, Failure: s.network}
	return withDialect(parent, s, func(d *dialect) (io.ReadCloser, error) {
		return r.Get(parent, s.creds, func(ctx context.Context) (io.ReadCloser, error) {
			out, err := s.get.GetObject(ctx, &s3.GetObjectInput{
				Bucket: &s.cfg.Bucket,
				Key:    &key,
				Range:  aws.String(fmt.Sprintf("bytes=%d-%d", off, off+n-1)),
			}, d.options)
			if err != nil {
				return nil, s.unlessMissing(parent, d, key, s.failure(parent, "get", key, err))
			}
			status := statusOf(out.ResultMetadata)
			if status != http.StatusPartialContent && (status != http.StatusOK || out.ContentRange == nil) {
				return out.Body, fmt.Errorf("get %s: %w: a ranged GET returned %d, not 206", key, objstore.ErrUnsupported, status)
			}
			length := int64(-1)
			if out.ContentLength != nil {
				length = *out.ContentLength
			}
			return out.Body, r.CheckResponse(aws.ToString(out.ContentRange), length)
		})
	})
}

// unlessMissing returns err, the error of a GET, or ErrNotFound if the store denied access to a key
// that does not exist. Stores respond that way to clients that may not list the bucket, and some,
// such as older Ceph, to all clients. A listing decides.
func (s *Store) unlessMissing(ctx context.Context, d *dialect, key string, err error) error {
	if r, ok := errors.AsType[refusal](err); !ok || r.status != http.StatusForbidden || r.code != "AccessDenied" {
		return err
	}
	page, lerr := s.listOnce(ctx, d, key, "", 1)
	if lerr != nil || (len(page.Objects) > 0 && page.Objects[0].Key == key) {
		return err
	}
	return fmt.Errorf("get %s: %w: a listing does not show it, and %s denies access", key, objstore.ErrNotFound, s.where)
}

func statusOf(m middleware.Metadata) int {
	if r, ok := awsmiddleware.GetRawResponse(m).(*smithyhttp.Response); ok {
		return r.StatusCode
	}
	return 0
}

// Head implements objstore.Store. The response to a failed HEAD has no body, and therefore no error
// code that distinguishes a missing key from a missing bucket or bad credentials. Head then sends a
// GET to obtain the code.
func (s *Store) Head(ctx context.Context, key string) (objstore.Info, error) {
	if err := objstore.CheckKey(key); err != nil {
		return objstore.Info{}, err
	}
	return withDialect(ctx, s, func(d *dialect) (objstore.Info, error) {
		return transport.Try(s.creds, func() (objstore.Info, error) { return s.headOnce(ctx, d, key) })
	})
}

func (s *Store) headOnce(ctx context.Context, d *dialect, key string) (objstore.Info, error) {
	in := &s3.HeadObjectInput{Bucket: &s.cfg.Bucket, Key: &key}
	if !d.plain {
		in.ChecksumMode = types.ChecksumModeEnabled
	}
	out, err := s.get.HeadObject(ctx, in, d.options)
	if err != nil {
		return objstore.Info{}, s.explain(ctx, d, key, err)
	}
	if d.guess {
		s.learn(func(d *dialect) { d.guess = false })
	}
	if out.ETag == nil && out.LastModified == nil {
		return objstore.Info{}, fmt.Errorf("head %s: %w: %s: the response of %s is not an S3 response", key, objstore.ErrConfig, s.endpoint().Setting, s.where)
	}
	info := objstore.Info{Key: key, Size: aws.ToInt64(out.ContentLength), Modified: aws.ToTime(out.LastModified)}
	if len(out.Metadata) > 0 {
		info.Metadata = make(map[string]string, len(out.Metadata))
		for k, v := range out.Metadata {
			info.Metadata[strings.ToLower(k)] = v
		}
	}
	info.CRC64NVME, info.HasCRC = transport.ParseCRC64(aws.ToString(out.ChecksumCRC64NVME))
	takeCRC(&info)
	info.Archived = archived(out)
	info.Expiration = expiration(out.Expiration, info.Modified)
	return info, nil
}

// archived computes objstore.Info.Archived. It ignores a restored copy, which expires after a few
// days. Only INTELLIGENT_TIERING has an archive status, and a restore clears that status.
func archived(out *s3.HeadObjectOutput) bool {
	return isArchive(out.StorageClass) || out.ArchiveStatus != ""
}

// explain sends a GET to find out why a HEAD failed.
func (s *Store) explain(ctx context.Context, d *dialect, key string, headErr error) error {
	status, _ := response(headErr)
	serverError := status >= 500 && status != http.StatusServiceUnavailable && status != http.StatusNotImplemented
	if status == 0 || serverError || ctx.Err() != nil {
		return s.failure(ctx, "head", key, headErr)
	}
	out, err := s.get.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.cfg.Bucket, Key: &key, Range: aws.String("bytes=0-0")}, d.options)
	if err == nil {
		out.Body.Close()
	}
	if err != nil {
		if err := s.unlessMissing(ctx, d, key, s.failure(ctx, "head", key, err)); !errors.Is(err, objstore.ErrRange) {
			return err // ErrRange means that an empty object exists
		}
	}
	switch status {
	case http.StatusNotFound:
		return fmt.Errorf("head %s: %w: HEAD reports the object as missing, but GET finds it", key, objstore.ErrTransient)
	case http.StatusServiceUnavailable:
		return fmt.Errorf("head %s: %w: %s returned 503 for a HEAD, but serves a GET", key, objstore.ErrThrottled, s.where)
	}
	return s.failure(ctx, "head", key, headErr)
}
