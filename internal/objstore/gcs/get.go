package gcs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// GetRange implements objstore.Store with one ranged GET of the object's media. The response must
// be 206 with exactly the requested range.
func (s *Store) GetRange(parent context.Context, key string, off, n int64) (io.ReadCloser, error) {
	r := transport.Range{Key: key, Off: off, Len: n, Stall: s.stall, Failure: s.endpoint().Failure}
	return r.Get(parent, &s.creds.renewable, func(ctx context.Context) (io.ReadCloser, error) {
		resp, err := s.media(ctx, key, off, n)
		if err != nil {
			return nil, s.failure(parent, "get", key, err)
		}
		if resp.StatusCode == http.StatusPartialContent {
			return resp.Body, r.CheckResponse(resp.Header.Get("Content-Range"), resp.ContentLength)
		}
		// The service ignores the range for an empty object, and returns 200.
		if resp.ContentLength == 0 && resp.Header.Get("X-Goog-Stored-Content-Length") == "0" {
			return resp.Body, fmt.Errorf("get %s: %w: the object is empty", key, objstore.ErrRange)
		}
		return resp.Body, fmt.Errorf("get %s: %w: a ranged GET to %s returned %d, not 206", key, objstore.ErrUnsupported, s.where, resp.StatusCode)
	})
}

func (s *Store) media(ctx context.Context, key string, off, n int64) (*http.Response, error) {
	call := s.get.Objects.Get(s.cfg.Bucket, key).Context(ctx)
	call.Header().Set("Range", fmt.Sprintf("bytes=%d-%d", off, off+n-1))
	if err := s.creds.authorize(ctx, call.Header()); err != nil {
		return nil, err
	}
	return call.Download()
}

// Head implements objstore.Store. Modified is the time of the upload.
func (s *Store) Head(ctx context.Context, key string) (objstore.Info, error) {
	if err := objstore.CheckKey(key); err != nil {
		return objstore.Info{}, err
	}
	return transport.Try(&s.creds.renewable, func() (objstore.Info, error) { return s.headOnce(ctx, key) })
}

func (s *Store) headOnce(ctx context.Context, key string) (objstore.Info, error) {
	o, err := getResource(ctx, s.creds, s.get.Objects.Get(s.cfg.Bucket, key).Context(ctx))
	if err != nil {
		return objstore.Info{}, s.failure(ctx, "head", key, err)
	}
	if o.Name != key {
		return objstore.Info{}, fmt.Errorf("head %s: %w: the response describes %q", key, objstore.ErrTransient, o.Name)
	}

	info, err := infoOf(o)
	if err != nil {
		return objstore.Info{}, s.failure(ctx, "head", key, err)
	}
	for k, v := range o.Metadata {
		if k == wire.SumsKey {
			continue
		}
		if info.Metadata == nil {
			info.Metadata = make(map[string]string, len(o.Metadata))
		}
		info.Metadata[strings.ToLower(k)] = v
	}

	put, ok := wire.ParseSums(o.Metadata)
	if !ok || o.Crc32c == "" { // not uploaded by tierfs, or the store keeps no CRC
		return info, nil
	}
	if want := wire.EncodeCRC32C(put.CRC32C); o.Crc32c != want {
		return objstore.Info{}, fmt.Errorf("head %s: %w: the stored object has CRC-32C %s, not %s", key, objstore.ErrChecksum, transport.OneLine(o.Crc32c), want)
	}
	info.CRC64NVME = put.CRC64NVME
	info.HasCRC = true
	return info, nil
}

// infoOf returns an object's key, size and time. The time is zero if the service omits it.
func infoOf(o *storage.Object) (objstore.Info, error) {
	if o == nil {
		return objstore.Info{}, undecodable(errors.New("an object is null"))
	}

	created, err := time.Parse(time.RFC3339, o.TimeCreated)
	if err != nil && o.TimeCreated != "" {
		return objstore.Info{}, undecodable(err)
	}
	return objstore.Info{Key: o.Name, Size: int64(o.Size), Modified: created}, nil
}
