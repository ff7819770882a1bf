package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/versity/versitygw/backend/posix"
)

// sendfileStore sends ranges with sendfile(2), as the gateway does only for whole objects. The gateway
// copies a range three times, and so takes CPU time from the programs that a benchmark measures.
type sendfileStore struct{ *posix.Posix }

// GetObject replaces the body of a ranged response. The gateway still decides everything else.
func (s sendfileStore) GetObject(ctx context.Context, in *s3.GetObjectInput) (*s3.GetObjectOutput, error) {
	path := filepath.Join(aws.ToString(in.Bucket), aws.ToString(in.Key)) // the gateway runs in its directory
	f, err := os.Open(path)
	if err != nil {
		return s.Posix.GetObject(ctx, in)
	}
	out, err := s.Posix.GetObject(ctx, in)
	if err != nil || out.Body == nil || wasReplaced(f) {
		f.Close()
		return out, err
	}
	var first, last int64
	if _, err := fmt.Sscanf(aws.ToString(out.ContentRange), "bytes %d-%d/", &first, &last); err != nil {
		return out, f.Close() // the response is no range
	}
	_, err = f.Seek(first, io.SeekStart)
	if err := errors.Join(err, out.Body.Close()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	out.Body = fileRange{io.LimitReader(f, last-first+1), f}
	return out, nil
}

// wasReplaced reports whether the name of f no longer refers to it.
func wasReplaced(f *os.File) bool {
	opened, err := f.Stat()
	if err != nil {
		return true
	}
	current, err := os.Stat(f.Name())
	return err != nil || !os.SameFile(opened, current)
}

// fileRange is the body of a ranged response.
type fileRange struct {
	io.Reader
	io.Closer
}

// WriteTo lets the connection see the io.LimitedReader, for which it uses sendfile(2).
func (r fileRange) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, r.Reader) }
