package azure

import (
	"context"
	"io"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// GetRange implements objstore.Store with one ranged Get Blob. The response must be 206 with
// exactly the requested range.
func (s *Store) GetRange(parent context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	r := transport.Range{Key: key, Off: off, Len: n, Stall: s.stall, Failure: s.endpoint().Failure}
	return r.Get(parent, s.creds, func(ctx context.Context) (io.ReadCloser, error) {
		options := &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: off, Count: n}}
		resp, err := s.get.NewBlobClient(key).DownloadStream(ctx, options)
		if err != nil {
			return nil, s.failure(parent, "get", key, err)
		}

		length := int64(-1) // a chunked response has none
		if resp.ContentLength != nil {
			length = *resp.ContentLength
		}
		return resp.Body, r.CheckResponse(value(resp.ContentRange), length)
	})
}

// Head implements objstore.Store with Get Blob Properties. A 404 counts as ErrNotFound only if its
// error code header says that the blob is missing.
func (s *Store) Head(ctx context.Context, key string) (objstore.Info, error) {
	if err := checkKey(key); err != nil {
		return objstore.Info{}, err
	}
	return transport.Try(s.creds, func() (objstore.Info, error) { return s.headOnce(ctx, key) })
}

func (s *Store) headOnce(ctx context.Context, key string) (objstore.Info, error) {
	resp, err := s.head.NewBlobClient(key).GetProperties(ctx, nil)
	if err != nil {
		return objstore.Info{}, s.failure(ctx, "head", key, err)
	}
	if resp.BlobType == nil || resp.ContentLength == nil {
		return objstore.Info{}, s.failure(ctx, "head", key, errForeign)
	}

	info := objstore.Info{
		Key:      key,
		Size:     *resp.ContentLength,
		Modified: value(resp.LastModified).UTC(),
		Archived: value(resp.AccessTier) == string(blob.AccessTierArchive),
	}
	info.Metadata, info.CRC64NVME, info.HasCRC = wire.ParseMetadata(resp.Metadata)
	return info, nil
}
