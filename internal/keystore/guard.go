package keystore

import (
	"context"
	"fmt"
	"regexp"

	"github.com/tierfs/tierfs/internal/objstore"
)

const ageMagic = "age-encryption.org/v1\n"

var (
	// plainKey matches the objects that have neither records nor settings: owner objects,
	// heartbeats, the objects of the sharing protocol, probes, and the notice of a cluster's deletion.
	plainKey = regexp.MustCompile(`(^|/)(owner|_gc/[0-9a-f]{16}|\.tierfs/alive-[^/]+|probe-[a-z0-9]+(-bad)?|claim\.\d+|[^/]+\.(ref|doomed|bad)|_shared/[^/]+/members/.+)$`)
	// uploadKey matches segments and sidecars, whose paths can resemble a plainKey.
	uploadKey = regexp.MustCompile(`[0-9a-f]{16}\.(log|side)$`)
)

// Guard returns a store that refuses a plain object while the ring must encrypt. It is the last line
// of defense against a code path that does not encrypt.
func (r *Ring) Guard(s objstore.Store) objstore.Store { return &guard{s, r} }

type guard struct {
	objstore.Store
	ring *Ring
}

func (g *guard) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if g.ring.MustEncrypt() && (!plainKey.MatchString(key) || uploadKey.MatchString(key)) {
		content := body.R
		if body.Unlimited != nil {
			content = body.Unlimited
		}
		magic := make([]byte, min(int64(len(ageMagic)), body.Size))
		if n, err := content.ReadAt(magic, 0); n < len(magic) {
			return objstore.PutResult{}, fmt.Errorf("put %s: read the body: %w", key, err)
		}
		if string(magic) != ageMagic {
			return objstore.PutResult{}, fmt.Errorf("put %s: %w: encryption is on, but the object is not encrypted", key, objstore.ErrInvalid)
		}
	}
	return g.Store.Put(ctx, key, body, opts)
}
