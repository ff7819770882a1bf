package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/dustin/go-humanize/english"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// List implements objstore.Store with ListObjectsV2. It drops keys up to after and keys outside
// prefix from the response. It fails with ErrUnsupported if the keys do not ascend, because such a
// listing may be incomplete. SeaweedFS and rclone are listed one directory at a time.
func (s *Store) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	return withDialect(ctx, s, func(d *dialect) (objstore.Page, error) {
		return transport.Try(s.creds, func() (objstore.Page, error) {
			if opts.Delimited && after == "" {
				return s.listDelimited(ctx, d, prefix)
			}
			return s.listOnce(ctx, d, prefix, after, objstore.PageSize)
		})
	})
}

// listDelimited returns the objects and directories directly below a prefix if one response has them
// all, and otherwise an ordinary first page.
func (s *Store) listDelimited(ctx context.Context, d *dialect, prefix string) (page objstore.Page, _ error) {
	in := &s3.ListObjectsV2Input{Bucket: &s.cfg.Bucket, Prefix: &prefix, Delimiter: aws.String("/"), MaxKeys: aws.Int32(objstore.PageSize)}
	out, err := s.listObjects(ctx, d, in)
	if err != nil {
		return page, s.failure(ctx, "list", prefix, err)
	}
	entries := entriesOf(out, prefix)
	if isSeaweedFS(out.ResultMetadata) || isRclone(out.ResultMetadata) { // see maxDirectoryKeys
		walk := directoryWalk{store: s, dialect: d}
		entries, err = walk.read(ctx, prefix)
		if err != nil {
			return page, err
		}
	}
	if aws.ToBool(out.IsTruncated) || len(entries) > objstore.PageSize {
		return s.listOnce(ctx, d, prefix, "", objstore.PageSize)
	}
	for _, e := range entries {
		page.Objects = append(page.Objects, e.Info)
	}
	return transport.DelimitedPage(prefix, page.Objects), nil
}

// listOnce returns a page of up to size keys. It makes one request, and further requests only while
// the pages are empty, unless the store has to be listed by directory.
func (s *Store) listOnce(ctx context.Context, d *dialect, prefix, after string, size int32) (objstore.Page, error) {
	in := &s3.ListObjectsV2Input{Bucket: &s.cfg.Bucket, MaxKeys: &size}
	if prefix != "" {
		in.Prefix = &prefix
	}
	if after != "" {
		in.StartAfter = &after
	}
	for !s.unordered.Load() {
		out, err := s.listObjects(ctx, d, in)
		if err != nil {
			return objstore.Page{}, s.failure(ctx, "list", prefix, err)
		}
		if isSeaweedFS(out.ResultMetadata) || isRclone(out.ResultMetadata) {
			s.unordered.Store(true)
			break
		}
		page, err := pageOf(out, prefix, after)
		if err != nil || len(page.Objects) > 0 || !page.More {
			return page, err
		}
		if aws.ToString(out.NextContinuationToken) == "" {
			return objstore.Page{}, fmt.Errorf("list %s: %w: an empty, truncated page has no continuation token", prefix, objstore.ErrTransient)
		}
		in.ContinuationToken = out.NextContinuationToken
	}
	walk := directoryWalk{store: s, dialect: d, after: after, size: int(size)}
	return walk.page(ctx, prefix)
}

func (s *Store) listObjects(ctx context.Context, d *dialect, in *s3.ListObjectsV2Input) (*s3.ListObjectsV2Output, error) {
	return s.put.ListObjectsV2(ctx, in, d.options, expectRoot("ListBucketResult"))
}

// pageOf converts a response. The order is also checked for the keys up to after: a store that
// returns one of them late has left it out of an earlier page.
func pageOf(out *s3.ListObjectsV2Output, prefix, after string) (objstore.Page, error) {
	page := objstore.Page{More: aws.ToBool(out.IsTruncated)}
	last := ""
	for _, o := range out.Contents {
		info := infoOf(o)
		if !strings.HasPrefix(info.Key, prefix) {
			continue
		}
		if info.Key <= last {
			return objstore.Page{}, fmt.Errorf("list %s: %w: keys are not in ascending order: %q after %q; "+
				"if the store is SeaweedFS behind a proxy, make the proxy pass on the header Server", prefix, objstore.ErrUnsupported, info.Key, last)
		}
		last = info.Key
		if info.Key > after {
			page.Objects = append(page.Objects, info)
		}
	}
	return page, nil
}

func infoOf(o types.Object) objstore.Info {
	return objstore.Info{Key: aws.ToString(o.Key), Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified)}
}

// Delete implements objstore.Store with DeleteObjects, 1,000 keys per request. If the store does
// not support that request, Delete sends concurrent DeleteObject requests, one per key.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := objstore.CheckKey(key); err != nil {
			return err
		}
	}
	for len(keys) > 0 {
		n := min(len(keys), objstore.PageSize)
		if err := s.deleteBatch(ctx, keys[:n]); err != nil {
			return objstore.WithRemainingKeys(err, slices.Concat(objstore.RemainingKeys(err, keys[:n]), keys[n:]))
		}
		keys = keys[n:]
	}
	return nil
}

func (s *Store) deleteBatch(ctx context.Context, keys []string) error {
	if len(keys) > 1 && !s.singleDeletes.Load() {
		_, err := withDialect(ctx, s, func(d *dialect) (struct{}, error) {
			return struct{}{}, s.creds.Try(func() error { return s.deleteMany(ctx, d, keys) })
		})
		r, ok := errors.AsType[refusal](err)
		if !ok || (!maybeUnknownHeader(r) && r.status != http.StatusMethodNotAllowed) {
			return err
		}
		s.cfg.Log.Info("the store does not support DeleteObjects; deleting objects one by one", "err", err)
		s.singleDeletes.Store(true)
	}
	return transport.DeleteEach(keys, func(key string) error { return s.deleteOne(ctx, key) })
}

func (s *Store) deleteOne(ctx context.Context, key string) error {
	_, err := withDialect(ctx, s, func(d *dialect) (struct{}, error) {
		return struct{}{}, s.creds.Try(func() error {
			_, err := s.put.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.cfg.Bucket, Key: &key}, d.options, expectNoDocument())
			return s.failure(ctx, "delete", key, err)
		})
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

// deleteMany deletes up to 1,000 objects. Content-MD5 is the only checksum that every store accepts
// for this request.
func (s *Store) deleteMany(ctx context.Context, d *dialect, keys []string) error {
	ids := make([]types.ObjectIdentifier, len(keys))
	for i := range keys {
		ids[i].Key = &keys[i]
	}
	out, err := s.put.DeleteObjects(ctx, &s3.DeleteObjectsInput{
		Bucket: &s.cfg.Bucket,
		Delete: &types.Delete{Objects: ids, Quiet: aws.Bool(true)},
	}, d.options, expectRoot("DeleteResult"), s3.WithAPIOptions(smithyhttp.AddContentChecksumMiddleware, onlyMD5))
	if err != nil {
		return s.failure(ctx, "delete", fmt.Sprintf("%s from %s", english.Plural(len(keys), "key", ""), keys[0]), err)
	}
	for _, e := range out.Errors {
		code := transport.OneLine(aws.ToString(e.Code))
		if code == "NoSuchKey" {
			continue
		}
		message := transport.OneLine(aws.ToString(e.Message))
		kind := transport.ErrRefused // the default for an unknown code, as in other calls
		if throttleMessage.MatchString(message) {
			kind = objstore.ErrThrottled
		} else if lockMessage.MatchString(message) {
			message += " (" + lockHint + ")"
		} else if code == "AccessDenied" {
			kind = objstore.ErrAuth
			message += " (" + deniedDeleteHint + ")"
		} else if c, ok := codes[code]; ok {
			kind = c.kind
		} else if code == "" {
			kind = objstore.ErrTransient
		}
		return fmt.Errorf("delete %s (and %d more of %d): %w: %s returned %s: %s", human.WithoutControls(aws.ToString(e.Key)), len(out.Errors)-1,
			len(keys), kind, s.where, code, message)
	}
	return nil
}
