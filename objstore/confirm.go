package objstore

import (
	"context"
	"sync/atomic"
)

type confirmedKey struct{}

// Confirm is called by a backend during a Put, with the Put's context, when the response shows that
// the stored object has the body's checksum, or that the service verified a checksum against the
// received bytes.
func Confirm(ctx context.Context) {
	if confirmed, ok := ctx.Value(confirmedKey{}).(*atomic.Bool); ok {
		confirmed.Store(true)
	}
}

// PutVerified runs a Put and then [Verify], to which it passes f and always. It skips Verify if the
// Put's response is sufficient: the store enforces checksums, and has returned or verified the
// body's checksum.
func PutVerified(ctx context.Context, s Store, key string, body Body, opts PutOptions, f Features, always bool) error {
	var confirmed atomic.Bool
	if err := s.Put(context.WithValue(ctx, confirmedKey{}, &confirmed), key, body, opts); err != nil {
		return err
	}
	if confirmed.Load() && f.EnforcesChecksum && !always {
		return nil
	}
	return Verify(ctx, s, key, body, f, always)
}
