package segments

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

const (
	// storeCheckTimeout limits how long an eviction waits for the store, because other evictions
	// queue behind it.
	storeCheckTimeout = 5 * time.Second
	// storeCheckBackoffMin and storeCheckBackoffMax bound the time for which evictions send no
	// request after the store has failed to respond. The backoff doubles with each failure.
	storeCheckBackoffMin = 5 * time.Second
	storeCheckBackoffMax = 30 * time.Second
)

// storeCheckState is the backoff state of the store requests that evictions send.
type storeCheckState struct {
	mu             sync.Mutex
	lastErr        error // nil if the last request got a response
	until          time.Time
	failures       int
	archivedLogged time.Time // when archived objects were last logged

	generation atomic.Int64 // the number of calls of AskAgain
}

// backoffErr returns the last error while the backoff lasts, and otherwise nil.
func (a *storeCheckState) backoffErr() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lastErr == nil || !time.Now().Before(a.until) {
		return nil
	}
	return fmt.Errorf("backing off after a store failure: %w", a.lastErr)
}

// recordResult records the result of a request, and starts or ends the backoff.
func (a *storeCheckState) recordResult(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastErr = err
	if err == nil {
		a.failures = 0
		return
	}
	a.until = time.Now().Add(min(storeCheckBackoffMin<<min(a.failures, 10), storeCheckBackoffMax))
	a.failures++
}

// StoreAway returns the error of the last eviction that could not reach the store. Nothing can be
// evicted in that case. It returns nil if the store responded, or if no eviction has tried
// recently.
func (v *Volume) StoreAway() error {
	v.storeCheck.mu.Lock()
	defer v.storeCheck.mu.Unlock()
	if time.Since(v.storeCheck.until) > storeCheckBackoffMax { // a due eviction would have retried by now
		return nil
	}
	return v.storeCheck.lastErr
}

// AskAgain ends the backoff, so that the next eviction sends a request even if the store has just
// failed. It also forgets which objects were archived.
func (v *Volume) AskAgain() {
	v.storeCheck.mu.Lock()
	defer v.storeCheck.mu.Unlock()
	v.storeCheck.until = time.Now()
	v.storeCheck.generation.Add(1)
}

// checkStored reports whether the store has all required objects of an upload, has not marked it as
// damaged, and the volume can decode it. It applies storeCheckTimeout and the backoff. If the store
// is unreachable, the error wraps a [*Refused] and the store's error. An archived object and a
// missing key are refused too. Any other failure that concerns only this upload is a plain error.
func (v *Volume) checkStored(ctx context.Context, rec marker.Record) (bool, error) {
	stored, err := v.uploadOf(rec)
	if err != nil {
		return false, err
	}
	if v.opt.Store == nil {
		return false, refuseUnavailable(errors.New("no store is configured"))
	}
	required := stored.Required()
	if err := v.storeCheck.backoffErr(); err != nil {
		return false, refuseUnavailable(err)
	}
	// Use a reader's priority. These are small sequential requests, which may overtake uploads that
	// take minutes.
	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), storeCheckTimeout)
	defer cancel()
	_, err = activeKey(wait, v.opt.Store)
	present := true
	for i := 0; i < len(required) && present && err == nil; i++ {
		present, err = v.headObject(wait, required[i])
	}
	if present && err == nil && rec.Shared() {
		present, err = v.isUndamaged(wait, rec)
	}
	if present && err == nil {
		present, err = canDecode(stored.CheckDecodable(wait, v.opt.Store, v.tables), stored, v.log)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(err, ErrNotOwner), errors.Is(err, keyring.ErrKey):
		return false, err
	case errors.Is(err, objstore.ErrArchived):
		v.storeCheck.recordResult(nil)
		return false, fmt.Errorf("%w: %w", refuse(ReasonArchived), err)
	case err != nil && v.storeReachable(ctx):
		v.storeCheck.recordResult(nil)
		return false, fmt.Errorf("cannot confirm that the store still has the segment's object: %w", err)
	case err != nil:
		v.storeCheck.recordResult(err)
		return false, refuseUnavailable(err)
	}
	v.storeCheck.recordResult(nil)
	return present, nil
}

// storeReachable reports whether a request for the volume's owner object succeeds. This tells an
// outage from an error on a single object, which must not block the eviction of others.
func (v *Volume) storeReachable(ctx context.Context) bool {
	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), storeCheckTimeout)
	defer cancel()
	_, err := v.opt.Store.Head(wait, v.owner.OwnerKey())
	return err == nil
}

func refuseUnavailable(err error) error { return fmt.Errorf("%w: %w", refuse(ReasonAway), err) }

// headObject reports whether the store has an object with the expected size. It reports an object
// as lost only after an ownership check has confirmed that this is the right store. It fails with
// objstore.ErrArchived if the object is in an archive storage class.
func (v *Volume) headObject(ctx context.Context, o remote.Object) (bool, error) {
	info, err := v.opt.Store.Head(ctx, o.Key)
	if err == nil && o.Fits(info.Size) {
		if info.Archived {
			return false, fmt.Errorf("%s: %w", o.Key, objstore.ErrArchived)
		}
		return true, nil
	}
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return false, err
	}
	if err := v.CheckOwner(ctx); err != nil {
		return false, err
	}
	v.log.Warn("an object does not match its marker", "object", o.Key, "bytes", o.Size, "found", info.Size, "err", err)
	return false, nil
}

// isUndamaged reports whether a shared upload is not marked as damaged.
func (v *Volume) isUndamaged(ctx context.Context, rec marker.Record) (bool, error) {
	partition, err := v.registry.Lookup(rec)
	if err != nil {
		return false, err
	}
	stem := sharekey.Stem(partition.Stem(rec))
	bad, err := v.group.IsBad(ctx, stem)
	if bad {
		v.log.Warn("an object is marked as damaged", "object", stem.Log())
	}
	return !bad, err
}

// A lifecycle rule may move an object to an archive storage class, in which it cannot be read until
// an operator restores it. The segment then stays local. It is not uploaded again, because the rule
// would archive the new object too.

// archivedBackoff is how long evictions skip a segment whose object is archived. It is also the
// minimum time between two log messages about archived objects.
const archivedBackoff = time.Hour

// archivedObject records that an eviction found an object in an archive storage class.
type archivedObject struct {
	rec        marker.Record // the object's marker
	generation int64         // Volume.storeCheck.generation at that time
	until      time.Time
}

// Archived reports whether the last eviction attempt found the file's object in an archive storage
// class. That result expires after an hour, or at a call of [Volume.AskAgain].
func (f *File) Archived() bool {
	use := f.use.Load()
	if use == nil {
		return false
	}
	a := use.archived.Load()
	if a == nil || a.generation != f.v.storeCheck.generation.Load() || time.Now().After(a.until) {
		return false
	}
	rec, ok := f.Record()
	return ok && rec == a.rec
}

func (v *Volume) noteArchived(f *File, rec marker.Record) {
	now := time.Now()
	f.ensureUse().archived.Store(&archivedObject{rec, v.storeCheck.generation.Load(), now.Add(archivedBackoff)})
	v.storeCheck.mu.Lock()
	shouldLog := now.Sub(v.storeCheck.archivedLogged) >= archivedBackoff
	if shouldLog {
		v.storeCheck.archivedLogged = now
	}
	v.storeCheck.mu.Unlock()
	if !shouldLog {
		return
	}
	key, err := v.registry.Key(rec, storefmt.LogSuffix)
	v.log.Warn("objects are in an archive storage class and cannot be read, so their segments stay local; "+
		"exclude the tierfs prefix from the lifecycle rule that archives them, and restore them permanently", "first", key, "err", err)
}

// canDecode interprets the result of [remote.Segment.CheckDecodable].
func canDecode(err error, stored remote.Segment, log *slog.Logger) (bool, error) {
	if errors.Is(err, remote.ErrCorrupt) {
		log.Warn("an object cannot be decoded", "object", stored.Key(), "err", err)
		return false, nil
	}
	return err == nil, refuseWithoutKey(err)
}
