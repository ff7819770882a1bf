package gcs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// Put implements objstore.Store with one upload request. If a conditional Put has no clear result,
// a Head decides, because after a lost response the retry fails on the object that the first
// attempt stored.
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if err := objstore.CheckPut(key, body, opts); err != nil {
		return objstore.PutResult{}, err
	}
	p := &upload{key: key, body: body, opts: opts}
	if err := p.computeChecksums(ctx); err != nil {
		return objstore.PutResult{}, fmt.Errorf("put %s: %w", key, err)
	}
	result, err := transport.Try(&s.creds.renewable, func() (objstore.PutResult, error) { return s.putOnce(ctx, p) })
	return result, objstore.ResolvePut(ctx, s, key, body, opts, err)
}

// upload is the state of a Put across its attempts.
type upload struct {
	key  string
	body objstore.Body
	opts objstore.PutOptions
	sums wire.Sums
}

// computeChecksums determines the body's CRC-32C, which the store compares with the received bytes.
// This takes a pass over the body unless the Body already has that checksum.
func (p *upload) computeChecksums(ctx context.Context) error {
	if sum := p.body.CRC32C; sum != nil {
		p.sums = wire.Sums{CRC64NVME: p.body.CRC64NVME, CRC32C: *sum}
		return nil
	}
	crc32c := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	same, err := transport.SumAhead(ctx, p.body, crc32c)
	p.sums = wire.Sums{CRC64NVME: p.body.CRC64NVME, CRC32C: crc32c.Sum32()}
	if !same {
		// The body does not match its CRC-64, so send a wrong CRC-32C. The store then rejects the
		// upload as other stores would, which lets a probe test whether the store enforces
		// checksums.
		p.sums.CRC32C = ^p.sums.CRC32C
	}
	return err
}

func (s *Store) putOnce(ctx context.Context, p *upload) (result objstore.PutResult, _ error) {
	r := p.body.Reader()
	defer r.Close() // the transport may still be reading
	o, err := s.send(ctx, p, r)
	switch {
	case err != nil && r.Err() != nil && ctx.Err() == nil:
		return result, fmt.Errorf("put %s: %w", p.key, r.Err())
	case err != nil:
		return result, s.failure(ctx, "put", p.key, err)
	case o.Name != p.key || o.Size != p.body.Size:
		return result, fmt.Errorf("put %s: %w: the response describes %q with %d bytes", p.key, objstore.ErrTransient, o.Name, o.Size)
	}
	result.Verified = o.CRC32C == wire.EncodeCRC32C(p.sums.CRC32C)
	return result, nil
}

// send uploads the bytes of r, and returns the service's description of the new object.
func (s *Store) send(ctx context.Context, p *upload, r io.Reader) (o wire.Object, _ error) {
	req, err := s.insert(ctx, p, r)
	if err != nil {
		return o, err
	}
	if err := s.creds.authorize(ctx, req.Header); err != nil {
		return o, err
	}

	_, document, err := transport.Document(s.put, req)
	if err != nil {
		return o, err
	}
	if err := wire.Parse(document, &o); err != nil {
		return o, transport.UnexpectedResponse{Err: err}
	}
	return o, nil
}

// insert builds an upload request. Its first part describes the object, and its second part
// contains the bytes.
func (s *Store) insert(ctx context.Context, p *upload, r io.Reader) (*http.Request, error) {
	o := wire.Object{
		Name: p.key, ContentType: "application/octet-stream", StorageClass: p.opts.StorageClass,
		CRC32C: wire.EncodeCRC32C(p.sums.CRC32C), Metadata: p.sums.Metadata(p.opts.Metadata),
	}
	description, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	boundary := rand.Text() // occurs in an object with a probability of about 2^-128
	head := "--" + boundary + "\r\nContent-Type: application/json\r\n\r\n" + string(description)
	head += "\r\n--" + boundary + "\r\nContent-Type: " + o.ContentType + "\r\n\r\n"
	tail := "\r\n--" + boundary + "--\r\n"
	q := url.Values{"alt": {"json"}, "uploadType": {"multipart"}, "name": {p.key}, "prettyPrint": {"false"}}
	if p.opts.IfAbsent {
		q.Set("ifGenerationMatch", "0")
	}
	where := s.cfg.Endpoint + "/upload/storage/v1/b/" + url.PathEscape(s.cfg.Bucket) + "/o?" + q.Encode()
	content := io.MultiReader(strings.NewReader(head), r, strings.NewReader(tail))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, where, content)
	if err != nil {
		return nil, err
	}
	req.ContentLength = int64(len(head)) + p.body.Size + int64(len(tail))
	req.Header.Set("User-Agent", userAgent)
	req.Header.Set("Content-Type", "multipart/related; boundary="+boundary)
	return req, nil
}
