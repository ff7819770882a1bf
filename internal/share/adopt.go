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

// ErrUnfit: an upload cannot be adopted, because it is being deleted, is marked as damaged or is
// not what was looked for. The ref has to be released.
var ErrUnfit = errors.New("the upload in the store cannot be shared")

// Held is an upload on which the volume has a ref.
type Held struct {
	Log  objstore.Info // of the segment, with its metadata
	Side int64         // size of the object with the side files in bytes; -1: there is none
}

// Hold puts the ref of an upload that this volume is about to make. It comes after the intent that names the hold, and before the objects.
func (g *Group) Hold(ctx context.Context, s Stem, hold marker.HoldID) error {
	return g.put(ctx, s.Ref(hold))
}

// Adopt makes an upload that is in the store this volume's, too. The intent that names hold must be durable before: whatever Adopt returns, the ref may be there, and
// is to be released if no record names it. After an error other than ErrUnfit it can be called again with the same hold.
// mismatch says why the response to a HEAD of the segment's object is not the wanted one, or returns "".
func (g *Group) Adopt(ctx context.Context, s Stem, hold marker.HoldID, mismatch func(objstore.Info) string) (Held, error) {
	if err := g.put(ctx, s.Ref(hold)); err != nil {
		return Held{}, err
	}
	u, err := g.listWith(ctx, s, s.Ref(hold))
	if err != nil {
		return Held{}, err
	}
	if len(u.doomed) > 0 {
		return Held{}, fmt.Errorf("%w: %s is being deleted", ErrUnfit, s.Log())
	}
	if u.bad {
		return Held{}, fmt.Errorf("%w: %s is marked as damaged", ErrUnfit, s.Log())
	}
	info, err := g.Store.Head(ctx, s.Log()) // not before the listing: see the package's comment
	if errors.Is(err, objstore.ErrNotFound) {
		return Held{}, fmt.Errorf("%w: %w", ErrUnfit, err)
	}
	if err != nil {
		return Held{}, err
	}
	if wrong := mismatch(info); wrong != "" {
		return Held{}, fmt.Errorf("%w: %s %s", ErrUnfit, s.Log(), wrong)
	}
	if info.Archived {
		return Held{}, fmt.Errorf("%w: %s is in an archive storage class", ErrUnfit, s.Log())
	}
	return Held{Log: info, Side: u.side}, nil
}

// listWith lists an upload until the listing has the ref that was put before.
func (g *Group) listWith(ctx context.Context, s Stem, ref string) (*upload, error) {
	begun := g.time()
	for pause := time.Second; ; pause = min(2*pause, 30*time.Second) {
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
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil, context.Cause(ctx)
		case <-timer.C:
		}
	}
}
