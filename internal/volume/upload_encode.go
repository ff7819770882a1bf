package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/metrics/status"
)

// activeKey returns the key for new uploads, or nil if they are not encrypted. It fails with a
// [*Refused] if the key is missing or wrong.
func activeKey(ctx context.Context, store *bucket.Bucket) (*codec.Key, error) {
	wait, cancel := context.WithTimeout(ctx, storeCheckTimeout)
	defer cancel()
	key, err := store.Keys().Active(wait)
	return key, refuseWithoutKey(err)
}

// refuseWithoutKey adds a [*Refused] to an error about a missing or wrong key.
func refuseWithoutKey(err error) error {
	if errors.Is(err, codec.ErrKey) {
		return fmt.Errorf("%w: %w", refuse(status.ReasonKey), err)
	}
	return err
}

// Encode builds the objects of the upload, which takes a while if they are compressed or encrypted.
// It does nothing if FindOrClaim has found an upload to adopt. Begin calls it if the caller has
// not. Encode fails with a [*Refused] if the segment has changed, and the caller must call Close
// after any error.
func (p *Verified) Encode(ctx context.Context) error {
	if err := p.u.refuseIfPlain(ctx); err != nil {
		return err
	}
	return p.u.encode(ctx)
}

// refuseIfPlain fails with a [*Refused] if encryption has been turned on since the segment was
// verified. An upload can wait for the store or for another replica for a long time.
func (u *Upload) refuseIfPlain(ctx context.Context) error {
	key, err := activeKey(ctx, u.transfers.store)
	if key != nil && !u.payload.IsEncrypted() {
		return refuse(status.ReasonChanged)
	}
	return err
}

func (u *Upload) encode(ctx context.Context) error {
	switch {
	case u.share.found != 0:
		return nil
	case u.goodCopy.otherwise != nil:
		return u.goodCopy.otherwise()
	case u.share.closed:
		return refuse(status.ReasonChanged)
	case u.payload.IsEncoded():
		return nil
	}

	encoded, err := u.payload.Encode(ctx, u.Record)
	if errors.Is(err, remote.ErrChanged) {
		return refuse(status.ReasonChanged)
	}
	if err != nil {
		return err
	}
	u.Record = encoded.Marker
	for _, b := range encoded.Bodies {
		u.Objects = append(u.Objects, UploadObject{Body: b.Body, Log: b.Suffix == bucket.LogSuffix, suffix: b.Suffix})
	}
	return nil
}
