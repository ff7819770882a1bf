package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// ErrNotAdoptable: an upload cannot be adopted, because it is being deleted, is marked as damaged or is
// not what was looked for. The ref has to be released.
var ErrNotAdoptable = errors.New("the upload in the store cannot be shared")

// Adopted is an upload on which the volume has a ref.
type Adopted struct {
	Log  objstore.Info // of the segment, with its metadata
	Side int64         // size of the object with the side files in bytes; -1: there is none
}

// PutRef puts the ref of an upload that this volume is about to make. It comes after the intent that names the hold, and before the objects.
func (g *Group) PutRef(ctx context.Context, s Stem, refID marker.HoldID) error {
	return g.put(ctx, s.Ref(refID))
}

// Adopt makes an upload that is in the store this volume's, too. The intent that names hold must be durable before: whatever Adopt returns, the ref may be there, and
// is to be released if no record names it. After an error other than ErrNotAdoptable it can be called again with the same hold.
// mismatch says why the response to a HEAD of the segment's object is not the wanted one, or returns "".
func (g *Group) Adopt(ctx context.Context, s Stem, refID marker.HoldID, mismatch func(objstore.Info) string) (Adopted, error) {
	if err := g.put(ctx, s.Ref(refID)); err != nil {
		return Adopted{}, err
	}
	u, err := g.listWith(ctx, s, s.Ref(refID))
	if err != nil {
		return Adopted{}, err
	}
	if len(u.notices) > 0 {
		return Adopted{}, fmt.Errorf("%w: %s is being deleted", ErrNotAdoptable, s.Log())
	}
	if u.bad {
		return Adopted{}, fmt.Errorf("%w: %s is marked as damaged", ErrNotAdoptable, s.Log())
	}
	info, err := g.Store.Head(ctx, s.Log()) // not before the listing: see the package's comment
	if errors.Is(err, objstore.ErrNotFound) {
		return Adopted{}, fmt.Errorf("%w: %w", ErrNotAdoptable, err)
	}
	if err != nil {
		return Adopted{}, err
	}
	if wrong := mismatch(info); wrong != "" {
		return Adopted{}, fmt.Errorf("%w: %s %s", ErrNotAdoptable, s.Log(), wrong)
	}
	if info.Archived {
		return Adopted{}, fmt.Errorf("%w: %s is in an archive storage class", ErrNotAdoptable, s.Log())
	}
	return Adopted{Log: info, Side: u.side}, nil
}

// listWith lists an upload until the listing has the ref that was put before.
func (g *Group) listWith(ctx context.Context, s Stem, ref string) (*upload, error) {
	begun := g.time()
	for backoff := time.Second; ; backoff = min(2*backoff, 30*time.Second) {
		c, err := g.list(ctx, string(s)+".")
		if err != nil {
			return nil, err
		}
		if u := c.of(s); slices.Contains(u.refs, ref) {
			return u, nil
		}
		if g.time().Sub(begun) >= g.wait() {
			return nil, fmt.Errorf("%w: it does not include %s, which was written %v ago", objstore.ErrListing, ref, g.time().Sub(begun).Round(time.Second))
		}
		timer := time.NewTimer(backoff)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil, context.Cause(ctx)
		case <-timer.C:
		}
	}
}
