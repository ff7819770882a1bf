package azure

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// maxBlob is the size limit of a Put Blob.
const maxBlob = 5000 << 20

// Put implements objstore.Store with one Put Blob. If a conditional Put has no clear result, a Head
// decides: a rejection can appear as a broken connection, and after a lost response the retry fails
// on the object that the first attempt stored.
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if err := objstore.CheckPut(key, body, opts); err != nil {
		return objstore.PutResult{}, err
	}
	if err := checkKey(key); err != nil {
		return objstore.PutResult{}, err
	}
	if body.Size > maxBlob {
		return objstore.PutResult{}, fmt.Errorf("put %s: %w: %d bytes; Azure's limit is %d", key, objstore.ErrTooLarge, body.Size, maxBlob)
	}
	result, err := transport.Try(s.creds, func() (objstore.PutResult, error) { return s.putOnce(ctx, key, body, opts) })
	return result, objstore.ResolvePut(ctx, s, key, body, opts, err)
}

func (s *Store) putOnce(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (result objstore.PutResult, _ error) {
	r := body.Reader()
	defer r.Close() // the transport may still be reading

	resp, err := s.put.NewBlockBlobClient(key).Upload(ctx, r, uploadOptions(body, opts))
	if err != nil {
		if r.Err() != nil && ctx.Err() == nil { // the source failed, not the store
			return result, fmt.Errorf("put %s: %w", key, r.Err())
		}
		return result, s.failure(ctx, "put", key, err)
	}

	if resp.VersionID != nil {
		s.versioned.Store(true)
	}
	result.Verified = bytes.Equal(resp.ContentCRC64, binary.LittleEndian.AppendUint64(nil, body.CRC64NVME))
	return result, nil
}

func uploadOptions(body objstore.Body, opts objstore.PutOptions) *blockblob.UploadOptions {
	options := &blockblob.UploadOptions{
		Metadata: wire.Metadata(opts.Metadata, body.CRC64NVME),
		Tier:     optional(blob.AccessTier(opts.StorageClass)),
		// To compute the checksum itself, the SDK would read the whole body into memory.
		TransactionalValidation: blob.TransferValidationTypeCRC64(body.CRC64NVME),
	}
	if opts.IfAbsent {
		absent := &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)}
		options.AccessConditions = &blob.AccessConditions{ModifiedAccessConditions: absent}
	}
	return options
}

// checkKey extends objstore.CheckKey to reject keys that the service silently changes: it turns a
// backslash into a slash, and drops dots at the end of a component.
func checkKey(key string) error {
	if err := objstore.CheckKey(key); err != nil {
		return err
	}
	if strings.Contains(key, `\`) || strings.Contains(key+"/", "./") {
		return fmt.Errorf("%w: Azure would change the key %q: it has a backslash, or a component that ends in a dot", objstore.ErrInvalid, key)
	}
	return nil
}
