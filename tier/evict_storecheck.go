package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

const (
	// storeCheckTimeout is how long an eviction waits for the store: others wait behind it.
	storeCheckTimeout = 5 * time.Second
	// storeCheckBackoffMin and storeCheckBackoffMax are how long no further eviction asks a store that did
	// not answer one: the pause doubles with each failure.
	storeCheckBackoffMin = 5 * time.Second
	storeCheckBackoffMax = 30 * time.Second
)

// storeCheckState remembers that the store did not answer an eviction.
type storeCheckState struct {
	mu             sync.Mutex
	lastErr        error // nil: it answered last
	until          time.Time
	failures       int
	archivedLogged time.Time // when the log last spoke of objects in an archive class

	generation atomic.Int64 // counts the calls of AskAgain
}

// backoffErr returns the error of a question that failed just now.
func (a *storeCheckState) backoffErr() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lastErr == nil || !time.Now().Before(a.until) {
		return nil
	}
	return fmt.Errorf("backing off after a store failure: %w", a.lastErr)
}

// recordResult keeps the outcome of a question.
func (a *storeCheckState) recordResult(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lastErr = err; err == nil {
		a.failures = 0
		return
	}
	a.until = time.Now().Add(min(storeCheckBackoffMin<<min(a.failures, 10), storeCheckBackoffMax))
	a.failures++
}

// StoreAway returns why no local copy may go now: the store did not answer the last
// eviction that asked it. nil: it did, or none has asked lately.
func (v *Volume) StoreAway() error {
	v.storeCheck.mu.Lock()
	defer v.storeCheck.mu.Unlock()
	if time.Since(v.storeCheck.until) > storeCheckBackoffMax { // what is due is tried again sooner
		return nil
	}
	return v.storeCheck.lastErr
}

// AskAgain has the next eviction ask the store, though it did not answer just now.
func (v *Volume) AskAgain() {
	v.storeCheck.mu.Lock()
	defer v.storeCheck.mu.Unlock()
	v.storeCheck.until = time.Now()
	v.storeCheck.generation.Add(1)
}

// checkStored is headObject for as long as an eviction may wait, and not soon again
// after it failed. A store that does not answer is a [*Refused] with its error; one that
// answers, but not about this object, is any other error.
func (v *Volume) checkStored(ctx context.Context, rec marker.Record) (bool, error) {
	stored, err := v.uploadOf(rec)
	if err != nil {
		return false, err
	}
	if v.opt.Store == nil {
		return false, refuseUnavailable(errors.New("no store is configured"))
	}
	required, err := stored.Required(v.opt.Store)
	if err != nil {
		return false, err
	}
	if err := v.storeCheck.backoffErr(); err != nil {
		return false, refuseUnavailable(err)
	}
	// As a reader: it is one small request at a time, and may pass uploads that take minutes.
	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), storeCheckTimeout)
	defer cancel()
	present := true
	for i := 0; i < len(required) && present && err == nil; i++ {
		present, err = v.headObject(wait, required[i])
	}
	if present && err == nil && rec.Shared() {
		present, err = v.isUndamaged(wait, rec)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(err, ErrNotOwner):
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

// storeReachable reports whether the store answers for the volume's owner object. One object that
// nobody may see, or that the store cannot look at, is to keep no others local.
func (v *Volume) storeReachable(ctx context.Context) bool {
	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), storeCheckTimeout)
	defer cancel()
	_, err := v.opt.Store.Head(wait, v.owner.OwnerKey())
	return err == nil
}

func refuseUnavailable(err error) error { return fmt.Errorf("%w: %w", refuse(ReasonAway), err) }

// headObject reports whether the store has an object of a record, of its size. One that
// is missing is a loss, if the store is the right one. One that cannot be read where it is fails
// with objstore.ErrArchived.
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

// matchesMarker reports whether a file holds exactly the bytes of a record.
func matchesMarker(ctx context.Context, fd int, rec marker.Record) (bool, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return false, err
	}
	if st.Size != rec.Size {
		return false, nil
	}
	defer FindCold(fd, rec.Size).Drop()
	h := xxh3.New()
	if _, err := io.CopyBuffer(h, sys.WithContext(ctx, io.NewSectionReader(sys.Reader(fd), 0, rec.Size)), make([]byte, 1<<20)); err != nil {
		return false, err
	}
	return h.Sum128().Bytes() == rec.LogHash, nil
}

// isUndamaged reports whether the upload of a shared record is free of a damage marker.
func (v *Volume) isUndamaged(ctx context.Context, rec marker.Record) (bool, error) {
	partition, err := v.registry.Lookup(rec)
	if err != nil {
		return false, err
	}
	stem := share.Stem(partition.Stem(rec))
	bad, err := v.group.IsBad(ctx, stem)
	if bad {
		v.log.Warn("an object is marked as damaged", "object", stem.Log())
	}
	return !bad, err
}

// A lifecycle rule may move an object to a class from which nothing can be read before somebody
// has it restored. Its segment stays local, and is not uploaded again: the rule would move that
// object, too.

// archivedBackoff is how long no eviction asks again about such an object, and how long the log
// says nothing of further ones.
const archivedBackoff = time.Hour

// archivedObject is what an eviction found.
type archivedObject struct {
	rec        marker.Record // of the object
	generation int64         // of Volume.asked
	until      time.Time
}

// Archived reports whether the last eviction that asked found the file's object in an archive
// class. After an hour, or [Volume.AskAgain], nobody knows.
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
	key, err := v.registry.Key(rec, source.LogSuffix)
	v.log.Warn("objects are in an archive storage class and cannot be read, so their segments stay local; "+
		"exclude the tierfs prefix from the lifecycle rule that archives them, and restore them permanently", "first", key, "err", err)
}
