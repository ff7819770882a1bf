package share

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// ErrClaimed reports that another volume is uploading the same segment. It is returned as a
// [*ClaimedError].
var ErrClaimed = errors.New("another volume is uploading the same segment")

// ClaimedError reports when another volume's upload claim expires.
type ClaimedError struct{ Until time.Time }

func (c *ClaimedError) Error() string {
	return fmt.Sprintf("%v; its claim expires at %s", ErrClaimed, c.Until.Format(time.RFC3339))
}
func (c *ClaimedError) Unwrap() error { return ErrClaimed }

// ownClaim is an upload claim of this process.
type ownClaim struct {
	number uint64
	until  time.Time // by the local clock
}

// FindOrClaim looks for an existing upload in a folder, and otherwise claims the upload for this
// volume. There are three outcomes:
//
//   - A non-zero id identifies an existing upload. The caller writes an intent with that id and a
//     new reference id, and calls [Group.Adopt].
//   - Zero means that this volume is to upload the segment. The caller writes an intent with a new
//     upload id, calls [Group.PutRef], and uploads the objects.
//   - A [*ClaimedError] gives the latest time at which to try again. An earlier try costs one
//     request, and may find the upload.
//
// An upload of any size is found, because a listing does not show its encoding. except lists uploads
// that the caller has failed to adopt. For a volume that is alone in its group, FindOrClaim returns
// zero without a request.
func (g *Group) FindOrClaim(ctx context.Context, f bucket.Folder, except ...marker.UploadID) (marker.UploadID, error) {
	if g.isAlone() {
		return 0, nil
	}
	listed, err := g.list(ctx, string(f)+"/")
	if err != nil {
		return 0, err
	}
	if id := listed.best(except); id != 0 || g.NoClaims {
		return id, nil
	}
	if claimed, err := g.claim(ctx, f, listed.lastClaim()); err != nil || !claimed {
		return 0, err
	}
	if listed, err = g.list(ctx, string(f)+"/"); err != nil {
		return 0, err
	}
	return listed.best(except), nil
}

// claim claims the upload of a folder for this volume. last is the newest existing claim. claim
// returns false if the store has no conditional writes, and fails with a *ClaimedError if another
// volume has a valid claim.
func (g *Group) claim(ctx context.Context, f bucket.Folder, last claim) (bool, error) {
	if last.key != "" && !last.spent {
		prefix, _, _ := strings.Cut("/"+string(f), "/"+bucket.SharedDir+"/")
		now, begun, err := g.storeTime(ctx, strings.TrimPrefix(prefix, "/"))
		if err != nil {
			return false, err
		}
		left := min(g.claimTTL()-now.Sub(last.modified), g.claimTTL())
		if left > 0 {
			if own, err := g.isOwn(ctx, f, last, begun); own || err != nil {
				return own, err
			}
			return false, &ClaimedError{Until: g.time().Add(left)}
		}
	}
	n := last.number + 1
	_, err := g.Store.Put(ctx, claimKey(f, n), g.body(nonce()), objstore.PutOptions{IfAbsent: true})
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

// isOwn reports whether this volume made the claim. If the claim predates begun, this process's
// first reading of the store's clock, isOwn reads the claim's author from the store.
func (g *Group) isOwn(ctx context.Context, f bucket.Folder, c claim, begun time.Time) (bool, error) {
	g.mu.Lock()
	known := g.claims[f].number == c.number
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

func (g *Group) noteClaim(f bucket.Folder, n uint64) {
	now := g.time()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.claims == nil {
		g.claims = map[bucket.Folder]ownClaim{}
	}
	maps.DeleteFunc(g.claims, func(_ bucket.Folder, c ownClaim) bool { return now.After(c.until) })
	g.claims[f] = ownClaim{n, now.Add(g.claimTTL())}
}

// ReleaseClaim deletes this process's unexpired claim on a partition's segment, if it has one, so that
// another volume need not wait for the expiry. Every version then takes the folder for unclaimed. A
// claim protects no data, so deleting one costs at most a duplicate upload.
func (g *Group) ReleaseClaim(ctx context.Context, partition string, start uint64) error {
	folders := bucket.FoldersAt(partition, start)
	now := g.time()

	var keys []string
	g.mu.Lock()
	for f, c := range g.claims {
		if strings.HasPrefix(string(f), folders) && now.Before(c.until) {
			keys = append(keys, claimKey(f, c.number))
			delete(g.claims, f)
		}
	}
	g.mu.Unlock()
	return g.delete(ctx, keys)
}

func claimKey(f bucket.Folder, n uint64) string {
	return fmt.Sprintf("%s/%s%d", f, bucket.ClaimPrefix, n)
}

// readAuthor returns the volume that wrote a reference, claim or deletion notice; see [VolumeOf].
func readAuthor(ctx context.Context, s objstore.Store, key string, size int64) (volume string, err error) {
	b, err := objstore.ReadAll(ctx, s, key, size)
	return VolumeOf(b), err
}
