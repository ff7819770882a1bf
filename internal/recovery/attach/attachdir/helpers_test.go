package attachdir

import (
	"context"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// ring is a list of keys that can grow.
type ring struct {
	mu   sync.Mutex
	keys codec.StaticKeys
}

func (r *ring) Loaded() []*codec.Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.keys
}

func (r *ring) Active(context.Context) (*codec.Key, error) { return r.Loaded()[0], nil }

func (r *ring) Lookup(ctx context.Context, name string) (*codec.Key, error) {
	return codec.StaticKeys(r.Loaded()).Lookup(ctx, name)
}

// rotate makes the second key the active one, and the active key the second.
func (r *ring) rotate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keys = append(codec.StaticKeys{r.keys[1], r.keys[0]}, r.keys[2:]...)
}

func (r *ring) attachTo(s *bucket.Bucket) *bucket.Bucket {
	if r == nil {
		return s
	}
	return bucket.New(s, r)
}

// keyed returns the broker's store with its keys and its compression.
func (b *broker) keyed() *bucket.Bucket {
	s := b.ring.attachTo(bucket.Plain(b.store))
	if !b.compress {
		return s
	}
	return s.WithCompression(bucket.NewCompression(bucket.CompressionOptions{Mode: func(string) bucket.Mode { return bucket.CompressAlways }}))
}
