package azure

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/azure/form"
)

// maxBlob is the size limit of a Put Blob.
const maxBlob = 5000 << 20

// expectContinue is the body size from which a request waits for 100 Continue, so that a rejection
// arrives as a response and not as a broken connection.
const expectContinue = 1 << 20

// metaPrefix is the prefix of metadata headers.
const metaPrefix = "x-ms-meta-"

// Put implements objstore.Store with one Put Blob. If a conditional Put has no clear result, a Head
// decides: a rejection can appear as a broken connection, and after a lost response the retry fails
// on the object that the first attempt stored.
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) error {
	if err := objstore.CheckPut(key, body, opts); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	if body.Size > maxBlob {
		return fmt.Errorf("put %s: %w: %d bytes; Azure's limit is %d", key, objstore.ErrTooLarge, body.Size, maxBlob)
	}
	err := s.creds.Try(func() error { return s.putOnce(ctx, key, body, opts) })
	return objstore.PutResult(ctx, s, key, body, opts, err)
}

func (s *Store) putOnce(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) error {
	r := body.Reader()
	defer r.Close() // the transport may still be reading
	req, err := s.upload(ctx, key, body, r, opts)
	var resp *http.Response
	if err == nil {
		resp, _, err = s.roundTrip(s.put, req, http.StatusCreated)
	}
	if err != nil && r.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("put %s: %w", key, r.Err())
	}
	if err == nil && resp.Header.Get("x-ms-version-id") != "" {
		s.versioned.Store(true)
	}
	if err == nil && resp.Header.Get("x-ms-content-crc64") == req.Header.Get("x-ms-content-crc64") {
		objstore.Confirm(ctx)
	}
	return s.failure(ctx, "put", key, err)
}

// upload builds a Put Blob request.
func (s *Store) upload(ctx context.Context, key string, body objstore.Body, r io.Reader, opts objstore.PutOptions) (*http.Request, error) {
	if body.Size == 0 {
		r = http.NoBody
	}
	req, err := request(ctx, http.MethodPut, s.objectURL(key), r)
	if err != nil {
		return nil, err
	}
	req.ContentLength = body.Size
	h := req.Header
	h.Set("Content-Type", "application/octet-stream")
	h.Set("x-ms-blob-type", "BlockBlob")
	checksum := binary.LittleEndian.AppendUint64(nil, body.CRC64NVME)
	h.Set("x-ms-content-crc64", base64.StdEncoding.EncodeToString(checksum))
	for name, value := range form.Metadata(opts.Metadata, body.CRC64NVME) {
		h.Set(metaPrefix+name, *value)
	}
	if opts.StorageClass != "" {
		h.Set("x-ms-access-tier", opts.StorageClass)
	}
	if opts.IfAbsent {
		h.Set("If-None-Match", "*")
	}
	if body.Size >= expectContinue {
		h.Set("Expect", "100-continue")
	}
	return req, nil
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
