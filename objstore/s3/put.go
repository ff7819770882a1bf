package s3

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/wire"
)

// Put implements objstore.Store with one PutObject. A conditional Put that ends
// without a clear answer is settled by a Head: stores often reset the connection
// where they mean 412, and a lost answer makes a repetition fail on our own object.
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) error {
	if err := objstore.CheckPut(key, body, opts); err != nil {
		return err
	}
	_, err := speak(s, func(d *dialect) (struct{}, error) {
		return struct{}{}, s.creds.Try(func() error { return s.putOnce(ctx, d, key, body, opts) })
	})
	return objstore.PutResult(ctx, s, key, body, opts, err)
}

func (s *Store) putOnce(ctx context.Context, d *dialect, key string, body objstore.Body, opts objstore.PutOptions) error {
	md5, wrong, err := d.contentMD5(ctx, body)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	out, err := s.send(ctx, d, key, body, opts, md5)
	s.learnPut(out, wrong, err)
	if err == nil {
		named, ok := wire.ParseCRC64(aws.ToString(out.ChecksumCRC64NVME))
		if ok && named == body.CRC64NVME || !ok && d.md5 == md5Checked { // then md5 was that of the body, or nothing would have been sent
			objstore.Confirm(ctx)
		}
	}
	return err
}

// learnPut notes what the end of a Put says of the store. wrong: its Content-MD5 was.
func (s *Store) learnPut(out *s3.PutObjectOutput, wrong bool, err error) {
	switch {
	case err == nil:
		s.learn(func(d *dialect) {
			if !d.certain && !d.plain && out.ChecksumCRC64NVME == nil {
				d.md5, d.keepsNone = md5Sent, true // it seems to ignore the other checksum
			}
			d.certain, d.guess = true, false
			if wrong {
				d.md5 = md5Off
			}
		})
	case wrong && errors.Is(err, objstore.ErrChecksum):
		s.learn(func(d *dialect) { d.md5 = md5Checked })
	}
}

// send makes the request. md5 is its Content-MD5, "" for none.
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
	if !d.plain {
		in.ChecksumCRC64NVME = aws.String(wire.EncodeCRC64(body.CRC64NVME))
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
	out, err := s.put.PutObject(ctx, in, d.options, sayingNothing(), s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware))
	if err == nil && out.ETag == nil {
		return nil, fmt.Errorf("put %s: %w: the response of %s does not confirm what was stored", key, objstore.ErrTransient, s.where)
	}
	if err != nil && r.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("put %s: %w", key, r.Err())
	}
	return out, s.failure(ctx, "put", key, err)
}
