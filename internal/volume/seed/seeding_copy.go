package seed

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/marker"
)

const (
	// MaxCopies is the most segments that a request copies at the same time. Each copy is a
	// single PUT, so it cannot be faster than one connection.
	MaxCopies = 16
	// A volume that waits for another replica's copy checks for it with these backoffs.
	firstCopyBackoff, maxCopyBackoff = 100 * time.Millisecond, 5 * time.Second
)

// copyAll gives each of these segments an upload in the volume's own store, and updates its marker.
// Each upload gets an intent, which refs removes or turns into a tombstone. If some sources are
// damaged, it fails with a [share.NotAdoptableError] that names all of them.
func (s *seeding) copyAll(ctx context.Context, which []int, refs *References) error {
	return tryAll(ctx, which, MaxCopies, func(ctx context.Context, i int) error {
		reg, err := s.opt.Registry.Lookup(s.manifest.Records[i])
		if err != nil {
			return err
		}
		c := copying{seeding: s, refs: refs, index: i, reg: reg, rec: s.manifest.Records[i]}
		err = c.run(ctx)
		s.manifest.Records[i] = c.rec
		return err
	})
}

// copying is the copy of one segment.
type copying struct {
	*seeding
	refs  *References
	index int // in the manifest's Records
	reg   bucket.Registration
	rec   marker.Marker
}

func (c *copying) run(ctx context.Context) error {
	c.rec.RefID = 0
	// As for other uploads, only verified segments with at most one sidecar object are shared.
	if c.reg.Shared == "" || c.rec.Flags&marker.FlagBlockChecksums != 0 || c.rec.Flags&marker.FlagSidecar == 0 {
		return c.withSlot(ctx, func() error { return c.upload(ctx) })
	}
	c.rec.Flags |= marker.FlagShared
	var rejected []marker.UploadID
	for n := 0; ; n++ {
		// The slot comes first, because a claim would expire while this volume waits for one.
		err := c.withSlot(ctx, func() error { return c.adoptOrUpload(ctx, &rejected) })
		if !errors.Is(err, share.ErrClaimed) {
			return err
		}
		if !clock.Sleep(ctx, clock.Backoff(firstCopyBackoff, maxCopyBackoff, n)) {
			return context.Cause(ctx)
		}
	}
}

func (c *copying) withSlot(ctx context.Context, do func() error) error {
	if c.CopySlots == nil {
		return do()
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case c.CopySlots <- struct{}{}:
	}
	defer func() { <-c.CopySlots }()
	return do()
}

// adoptOrUpload adopts another replica's copy, or else makes the copy. It fails with
// share.ErrClaimed while another replica is making it.
func (c *copying) adoptOrUpload(ctx context.Context, rejected *[]marker.UploadID) error {
	group := c.opt.Member.Group
	for {
		id, err := group.FindOrClaim(ctx, c.reg.Folder(c.rec), *rejected...)
		if err != nil {
			return err
		}
		if id == 0 {
			return c.upload(ctx)
		}
		if err := c.adopt(ctx, id); !errors.Is(err, share.ErrNotAdoptable) {
			return err
		}
		*rejected = append(*rejected, id)
	}
}

func (c *copying) adopt(ctx context.Context, id marker.UploadID) error {
	found, err := remote.Copies{Group: c.opt.Member.Group, Partition: c.reg}.Others(ctx, c.rec)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(found, func(other remote.Copy) bool {
		return other.UploadID == id && other.Condition == remote.Usable
	})
	if i < 0 {
		return share.ErrNotAdoptable
	}
	rec := found[i].Marker
	rec.RefID = marker.NewRefID()
	if err := c.refs.intend(rec); err != nil {
		return err
	}
	if err := c.refs.adoptOne(ctx, rec); err != nil {
		return errors.Join(err, c.refs.abandon(rec))
	}
	c.rec = rec
	return nil
}

func (c *copying) upload(ctx context.Context) error {
	c.rec.UploadID = marker.NewUploadID()
	if c.rec.Shared() {
		c.rec.RefID = marker.NewRefID()
	}
	if err := c.refs.intend(c.rec); err != nil {
		return err
	}
	to := remote.Of(c.reg, c.rec)
	return c.opt.Disk.Point("plant:copy", func() error {
		if !c.rec.Shared() {
			return c.Copy(ctx, c.index, to)
		}
		if err := c.opt.Member.Group.PutRef(ctx, bucket.Stem(to.Stem), c.rec.RefID); err != nil {
			return err
		}
		if err := c.Copy(ctx, c.index, to); err != nil {
			return err
		}
		return to.AdoptOwn(ctx, c.opt.Member.Group) // gives the reference the content of an attached segment's
	})
}
