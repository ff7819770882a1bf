package volume

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux/diskpace"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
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

// uploadReader returns a reader of the segment for an upload, which outlives ctx.
func uploadReader(ctx context.Context, fd int) io.ReaderAt {
	return diskpace.NewReader(context.WithoutCancel(ctx), fd)
}

// describe completes the content and the marker of a segment with the given body.
func (u *Upload) describe(log objstore.Body) {
	u.content.Topic = u.p.Name().Topic
	u.content.SpoolDir = u.transfers.disk.State
	u.content.Log = log
	u.Record = u.content.Describe(u.Record)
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
	if key != nil && u.content.Key == nil {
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
	case u.encoded != nil:
		return nil
	}

	// Without a key, only a compression reads the segment here, and the PUT then reads the spool file.
	// The segment's pages would push that file out of the page cache.
	if u.reader != nil && u.content.Key == nil {
		u.reader.dropBehind.Store(true)
		defer u.reader.dropBehind.Store(false)
	}

	resume := stall.Pause(ctx) // encoding needs only the local disk
	encoded, err := remote.Encode(ctx, u.transfers.store, u.Record, u.content)
	resume()
	if errors.Is(err, remote.ErrChanged) {
		return refuse(status.ReasonChanged)
	}
	if err != nil {
		return err
	}
	u.encoded = encoded
	u.Record = encoded.Marker
	for _, b := range encoded.Bodies {
		u.Objects = append(u.Objects, UploadObject{Body: b.Body, Log: b.Suffix == bucket.LogSuffix, suffix: b.Suffix})
	}
	return nil
}
