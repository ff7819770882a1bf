package bucket

import (
	"context"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
)

// store keeps the embedded field private, so that no other package can write a Bucket without keys.
type store = objstore.Store

// Bucket is immutable. Each method that begins with With returns a changed copy.
type Bucket struct {
	store
	keys codec.Keys

	compression *Compression
	readAhead   *readahead.Budget
	skipsCRC32C bool
}

// New returns a bucket whose objects are encrypted as the keys decide.
func New(s objstore.Store, keys codec.Keys) *Bucket { return &Bucket{store: s, keys: keys} }

// Plain returns a bucket that encrypts nothing, and fails to read an encrypted object.
func Plain(s objstore.Store) *Bucket { return New(s, codec.StaticKeys(nil)) }

// WithStore sends the requests to s, which is usually a decorator of b.
func (b Bucket) WithStore(s objstore.Store) *Bucket {
	b.store = s
	return &b
}

// Keys returns the bucket's keys.
func (b *Bucket) Keys() codec.Keys { return b.keys }

// WithKeys replaces the keys.
func (b Bucket) WithKeys(keys codec.Keys) *Bucket {
	b.keys = keys
	return &b
}

// ActiveName returns the name of the active key, or "" if new objects are not encrypted. A writer that
// skips unchanged objects compares it, because encrypted bytes differ in every PUT.
func (b *Bucket) ActiveName(ctx context.Context) (string, error) {
	key, err := b.keys.Active(ctx)
	if err != nil || key == nil {
		return "", err
	}
	return key.Name(), nil
}

// Compression returns nil unless uploads are compressed. Reading needs no such option.
func (b *Bucket) Compression() *Compression { return b.compression }

// WithCompression compresses the uploads of segments.
func (b Bucket) WithCompression(c *Compression) *Bucket {
	b.compression = c
	return &b
}

// ReadAhead returns the budget for downloads that are not needed yet, or nil.
func (b *Bucket) ReadAhead() *readahead.Budget { return b.readAhead }

// WithReadAhead sets that budget.
func (b Bucket) WithReadAhead(budget *readahead.Budget) *Bucket {
	b.readAhead = budget
	return &b
}

// NewChecksums returns the checksums of no bytes, for a PUT to the bucket. b is nil for a volume without a store.
func (b *Bucket) NewChecksums() *codec.Checksums {
	return codec.NewChecksums(b == nil || !b.skipsCRC32C)
}

// WithoutCRC32C saves the time for [objstore.Body.CRC32C]. A store that needs that checksum then computes it itself.
func (b Bucket) WithoutCRC32C() *Bucket {
	b.skipsCRC32C = true
	return &b
}
