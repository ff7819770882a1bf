package s3

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// Put implements objstore.Store with one PutObject. If a conditional Put has no clear result, a
// Head decides: stores often reset the connection instead of returning 412, and after a lost
// response the retry fails on the object that the first attempt stored.
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if err := objstore.CheckPut(key, body, opts); err != nil {
		return objstore.PutResult{}, err
	}
	result, err := withDialect(ctx, s, func(d *dialect) (objstore.PutResult, error) {
		return transport.Try(s.creds, func() (objstore.PutResult, error) { return s.putOnce(ctx, d, key, body, opts) })
	})
	return result, objstore.ResolvePut(ctx, s, key, body, opts, err)
}

func (s *Store) putOnce(ctx context.Context, d *dialect, key string, body objstore.Body, opts objstore.PutOptions) (result objstore.PutResult, _ error) {
	md5, wrongMD5, err := d.contentMD5(ctx, body)
	if err != nil {
		return result, fmt.Errorf("put %s: %w", key, err)
	}

	began := time.Now()
	out, err := s.send(ctx, d, key, body, opts, md5)
	if wrongMD5 && errors.Is(err, objstore.ErrChecksum) {
		s.learn(func(d *dialect) { d.md5 = md5Enforced })
	}
	if err != nil {
		return result, err
	}

	s.learnFromSuccess(out, wrongMD5)
	result.Verified = d.confirms(out, body)
	result.Expiration = expirationOfPut(out, time.Since(began))
	return result, nil
}

// confirms reports whether the response to a successful Put shows that the store has the body's bytes.
func (d *dialect) confirms(out *s3.PutObjectOutput, body objstore.Body) bool {
	stored, hasCRC := transport.ParseCRC64(aws.ToString(out.ChecksumCRC64NVME))
	if hasCRC {
		return stored == body.CRC64NVME
	}
	return d.md5 == md5Enforced
}

// learnFromSuccess updates the dialect after a successful Put. wrongMD5 tells whether its Content-MD5 was
// deliberately incorrect; see [md5Use].
func (s *Store) learnFromSuccess(out *s3.PutObjectOutput, wrongMD5 bool) {
	s.learn(func(d *dialect) {
		isFirst := !d.certain
		ignoresCRC := !d.plain && out.ChecksumCRC64NVME == nil
		if isFirst && ignoresCRC {
			d.md5 = md5Unproven
			d.crcInMetadata = true
		}
		if wrongMD5 {
			d.md5 = md5Off
		}
		d.certain, d.guess = true, false
	})
}

// send sends the PutObject request. md5 is its Content-MD5, or "".
func (s *Store) send(ctx context.Context, d *dialect, key string, body objstore.Body, opts objstore.PutOptions, md5 string) (*s3.PutObjectOutput, error) {
	r := body.Reader()
	defer r.Close() // the transport may still be reading
	in := &s3.PutObjectInput{
		Bucket:        &s.cfg.Bucket,
		Key:           &key,
		ContentLength: &body.Size,
		Metadata:      d.metadata(opts.Metadata, body.CRC64NVME),
		StorageClass:  types.StorageClass(opts.StorageClass),
	}
	if opts.LikeSegment {
		in.StorageClass = types.StorageClass(s.cfg.StorageClass)
	}
	if !d.plain {
		in.ChecksumCRC64NVME = aws.String(transport.EncodeCRC64(body.CRC64NVME))
	}
	if md5 != "" {
		in.ContentMD5 = &md5
	}
	if body.Size > 0 {
		in.Body = r
	}
	if opts.IfAbsent {
		in.IfNoneMatch = aws.String("*")
	}
	if s.cfg.SSE != "" {
		in.ServerSideEncryption = types.ServerSideEncryption(s.cfg.SSE)
	}
	if s.cfg.SSEKMSKey != "" {
		in.SSEKMSKeyId = &s.cfg.SSEKMSKey
	}
	out, err := s.put.PutObject(ctx, in, d.options, expectNoDocument(),
		s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware))
	if err == nil && out.ETag == nil {
		return nil, fmt.Errorf("put %s: %w: the response of %s does not confirm what was stored", key, objstore.ErrTransient, s.where)
	}
	if err != nil && r.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("put %s: %w", key, r.Err())
	}
	return out, s.failure(ctx, "put", key, err)
}
