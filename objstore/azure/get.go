package azure

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/azure/form"
	"github.com/tierfs/tierfs/objstore/wire"
)

// GetRange implements objstore.Store with one ranged Get Blob. The response must be 206 with
// exactly the requested range.
func (s *Store) GetRange(parent context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	r := wire.Range{Key: key, Off: off, Len: n, Stall: s.stall, Failure: s.endpoint().Failure}
	return r.Get(parent, s.creds, func(ctx context.Context) (io.ReadCloser, error) {
		resp, err := s.open(ctx, key, off, n)
		if err != nil {
			return nil, s.failure(parent, "get", key, err)
		}
		if resp.StatusCode != http.StatusPartialContent {
			return resp.Body, fmt.Errorf("get %s: %w: a ranged GET returned %d, not 206", key, objstore.ErrUnsupported, resp.StatusCode)
		}
		return resp.Body, r.CheckResponse(resp.Header.Get("Content-Range"), resp.ContentLength)
	})
}

func (s *Store) open(ctx context.Context, key string, off, n int64) (*http.Response, error) {
	req, err := request(ctx, http.MethodGet, s.objectURL(key), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("x-ms-range", fmt.Sprintf("bytes=%d-%d", off, off+n-1))
	if err := s.authorize(req); err != nil {
		return nil, err
	}
	return wire.Send(s.get, req)
}

// Head implements objstore.Store with Get Blob Properties. A 404 counts as ErrNotFound only if its
// error code header says that the blob is missing.
func (s *Store) Head(ctx context.Context, key string) (objstore.Info, error) {
	if err := checkKey(key); err != nil {
		return objstore.Info{}, err
	}
	return wire.Try(s.creds, func() (objstore.Info, error) { return s.headOnce(ctx, key) })
}

func (s *Store) headOnce(ctx context.Context, key string) (objstore.Info, error) {
	resp, _, err := s.query(ctx, s.get, http.MethodHead, s.objectURL(key))
	if err == nil && (resp.Header.Get("x-ms-blob-type") == "" || resp.ContentLength < 0) {
		err = errForeign
	}
	if err != nil {
		return objstore.Info{}, s.failure(ctx, "head", key, err)
	}
	info := objstore.Info{Key: key, Size: resp.ContentLength, Archived: resp.Header.Get("x-ms-access-tier") == "Archive"}
	info.Modified, _ = http.ParseTime(resp.Header.Get("Last-Modified")) // zero if the header is missing
	metadata := map[string]*string{}
	for name, values := range resp.Header {
		if name, ok := strings.CutPrefix(strings.ToLower(name), metaPrefix); ok {
			metadata[name] = &values[0]
		}
	}
	info.Metadata, info.CRC64NVME, info.HasCRC = form.ParseMetadata(metadata)
	return info, nil
}
