package share

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// ErrClaimed: another volume is uploading the same bytes. It comes as a [*Claimed].
var ErrClaimed = errors.New("another volume is uploading the same segment")

// ClaimedError says how long an upload is left to another volume.
type ClaimedError struct{ Until time.Time }

func (c *ClaimedError) Error() string {
	return fmt.Sprintf("%v; its claim expires at %s", ErrClaimed, c.Until.Format(time.RFC3339))
}
func (c *ClaimedError) Unwrap() error { return ErrClaimed }

// ownClaim is a claim of this process.
type ownClaim struct {
	number uint64
	until  time.Time // by our clock
}

// FindOrClaim says how a volume comes to have a segment's bytes in the store. A non-zero id is that of an upload that is there: write the intent, which names it and a new
// hold, and call [Group.Adopt]. Zero: nothing is there, and this volume has the claim: write the intent of an upload under a new id, call [Group.Hold], and put the
// objects. A [*Claimed] says when to look again at the latest; looking earlier costs one request and may find the upload.
//
// fits reports whether an object of a listed size may contain the segment. Uploads in except were tried and could not be adopted. A volume that is alone in its group gets zero without a request.
func (g *Group) FindOrClaim(ctx context.Context, f Folder, fits func(size int64) bool, except ...marker.UploadID) (marker.UploadID, error) {
	if g.isAlone() {
		return 0, nil
	}
	listed, err := g.list(ctx, string(f)+"/")
	if err != nil {
		return 0, err
	}
	if id := listed.best(fits, except); id != 0 || g.NoClaims {
		return id, nil
	}
	if claimed, err := g.claim(ctx, f, listed.lastClaim()); err != nil || !claimed {
		return 0, err
	}
	if listed, err = g.list(ctx, string(f)+"/"); err != nil {
		return 0, err
	}
	return listed.best(fits, except), nil
}

// claim takes the upload of a folder for this volume. It returns false where the store has no claims, and fails with a *Claimed if another volume is at it. last is the
// last claim that there is.
func (g *Group) claim(ctx context.Context, f Folder, last claim) (bool, error) {
	if last.key != "" && !last.spent {
		left, err := g.claimRemaining(ctx, f, last)
		if err != nil {
			return false, err
		}
		if left > 0 {
			if own, err := g.isOwn(ctx, f, last); own || err != nil {
				return own, err
			}
			return false, &ClaimedError{Until: g.time().Add(left)}
		}
	}
	n := last.number + 1
	err := g.Store.Put(ctx, fmt.Sprintf("%s/%s%d", f, claimPrefix, n), g.body(nonce()), objstore.PutOptions{IfAbsent: true})
	switch {
	case errors.Is(err, objstore.ErrExists):
		return false, &ClaimedError{Until: g.time().Add(g.claimTTL())}
	case objstore.Lacking(err):
		return false, nil
	case err != nil:
		return false, err
	}
	g.noteClaim(f, n)
	return true, nil
}

// claimRemaining is how long a claim counts, by the store's clock.
func (g *Group) claimRemaining(ctx context.Context, f Folder, c claim) (time.Duration, error) {
	prefix, _, _ := strings.Cut("/"+string(f), "/"+Dir+"/")
	now, err := g.storeTime(ctx, strings.TrimPrefix(prefix, "/"))
	return min(g.claimTTL()-now.Sub(c.modified), g.claimTTL()), err
}

// isOwn reports whether a claim is of this volume. One that an earlier process has put says so itself.
func (g *Group) isOwn(ctx context.Context, f Folder, c claim) (bool, error) {
	g.mu.Lock()
	known, begun := g.claims[f].number == c.number, g.clock.begun
	g.mu.Unlock()
	if known || c.modified.After(begun) || c.size <= 0 || c.size > MaxControlSize {
		return known, nil
	}
	by, err := readAuthor(ctx, g.Store, c.key, c.size)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) {
		return false, nil
	}
	if err != nil || by != g.Volume {
		return false, err
	}
	g.noteClaim(f, c.number)
	return true, nil
}

func (g *Group) noteClaim(f Folder, n uint64) {
	now := g.time()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.claims == nil {
		g.claims = map[Folder]ownClaim{}
	}
	maps.DeleteFunc(g.claims, func(_ Folder, c ownClaim) bool { return now.After(c.until) })
	g.claims[f] = ownClaim{n, now.Add(g.claimTTL())}
}
