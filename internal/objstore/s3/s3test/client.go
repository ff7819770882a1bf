package s3test

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// oneShot returns an HTTP client that keeps no idle connections, and therefore no goroutines.
func oneShot() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
}

// client returns an SDK client with a minimal configuration.
func (s *Server) client(c aws.HTTPClient) *s3.Client {
	return s3.New(s3.Options{
		Region: Region, BaseEndpoint: aws.String(s.Endpoint), UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(AccessKey, SecretKey, ""),
		HTTPClient:  c,
	})
}

// Raw uses the SDK directly. It is the baseline for benchmarks of the tierfs S3 backend.
type Raw struct {
	client *s3.Client
	bucket string
}

// Raw returns a plain SDK client for a bucket. The client reuses its connections.
func (s *Server) Raw(bucket string) *Raw { return &Raw{s.client(nil), bucket} }

// Put sends one conditional PutObject of n bytes, with their CRC-64/NVME and no other checksum. The
// key must not exist.
func (r *Raw) Put(ctx context.Context, key string, body io.ReaderAt, n int64, crc uint64) error {
	sum := base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, crc))
	_, err := r.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &r.bucket, Key: &key, Body: io.NewSectionReader(body, 0, n), ChecksumCRC64NVME: &sum, IfNoneMatch: aws.String("*"),
	}, s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware))
	return err
}

// Get sends one ranged GetObject for the first n bytes, reads them into buf, and discards them.
func (r *Raw) Get(ctx context.Context, key string, n int64, buf []byte) error {
	out, err := r.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &r.bucket, Key: &key, Range: aws.String(fmt.Sprintf("bytes=0-%d", n-1))})
	if err != nil {
		return err
	}
	defer out.Body.Close()
	if got, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, out.Body, buf); err != nil || got != n {
		return fmt.Errorf("%d of %d bytes: %w", got, n, err)
	}
	return nil
}
