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
	// askTimeout is how long an eviction waits for the store: others wait behind it.
	askTimeout = 5 * time.Second
	// askPauseMin and askPauseMax are how long no further eviction asks a store that did
	// not answer one: the pause doubles with each failure.
	askPauseMin = 5 * time.Second
	askPauseMax = 30 * time.Second
)

// asked remembers that the store did not answer an eviction.
type asked struct {
	mu       sync.Mutex
	fail     error // nil: it answered last
	until    time.Time
	failures int
	archived time.Time // when the log last spoke of objects in an archive class

	turn atomic.Int64 // counts the calls of AskAgain
}

// recall returns the error of a question that failed just now.
func (a *asked) recall() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fail == nil || !time.Now().Before(a.until) {
		return nil
	}
	return fmt.Errorf("backing off after a store failure: %w", a.fail)
}

// note keeps the outcome of a question.
func (a *asked) note(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fail = err; err == nil {
		a.failures = 0
		return
	}
	a.until = time.Now().Add(min(askPauseMin<<min(a.failures, 10), askPauseMax))
	a.failures++
}

// StoreAway returns why no local copy may go now: the store did not answer the last
// eviction that asked it. nil: it did, or none has asked lately.
func (v *Volume) StoreAway() error {
	v.asked.mu.Lock()
	defer v.asked.mu.Unlock()
	if time.Since(v.asked.until) > askPauseMax { // what is due is tried again sooner
		return nil
	}
	return v.asked.fail
}

// AskAgain has the next eviction ask the store, though it did not answer just now.
func (v *Volume) AskAgain() {
	v.asked.mu.Lock()
	defer v.asked.mu.Unlock()
	v.asked.until = time.Now()
	v.asked.turn.Add(1)
}

// askStore is hasObject for as long as an eviction may wait, and not soon again
// after it failed. A store that does not answer is a [*Refused] with its error; one that
// answers, but not about this object, is any other error.
func (v *Volume) askStore(ctx context.Context, rec marker.Record) (bool, error) {
	stored, err := v.uploadOf(rec)
	if err != nil {
		return false, err
	}
	if v.opt.Store == nil {
		return false, away(errors.New("no store is configured"))
	}
	required, err := stored.Required(v.opt.Store)
	if err != nil {
		return false, err
	}
	if err := v.asked.recall(); err != nil {
		return false, away(err)
	}
	// As a reader: it is one small request at a time, and may pass uploads that take minutes.
	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), askTimeout)
	defer cancel()
	kept := true
	for i := 0; i < len(required) && kept && err == nil; i++ {
		kept, err = v.hasObject(wait, required[i])
	}
	if kept && err == nil && rec.Shared() {
		kept, err = v.isUnmarked(wait, rec)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return false, ctx.Err()
	case errors.Is(err, ErrNotOwner):
		return false, err
	case errors.Is(err, objstore.ErrArchived):
		v.asked.note(nil)
		return false, fmt.Errorf("%w: %w", refuse(ReasonArchived), err)
	case err != nil && v.answersElse(ctx):
		v.asked.note(nil)
		return false, fmt.Errorf("cannot confirm that the store still has the segment's object: %w", err)
	case err != nil:
		v.asked.note(err)
		return false, away(err)
	}
	v.asked.note(nil)
	return kept, nil
}

// answersElse reports whether the store answers for the volume's owner object. One object that
// nobody may see, or that the store cannot look at, is to keep no others local.
func (v *Volume) answersElse(ctx context.Context) bool {
	wait, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Waiting), askTimeout)
	defer cancel()
	_, err := v.opt.Store.Head(wait, v.owner.OwnerKey())
	return err == nil
}

func away(err error) error { return fmt.Errorf("%w: %w", refuse(ReasonAway), err) }

// hasObject reports whether the store has an object of a record, of its size. One that
// is missing is a loss, if the store is the right one. One that cannot be read where it is fails
// with objstore.ErrArchived.
func (v *Volume) hasObject(ctx context.Context, o remote.Object) (bool, error) {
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

// hasBytes reports whether a file holds exactly the bytes of a record.
func hasBytes(ctx context.Context, fd int, rec marker.Record) (bool, error) {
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

// isUnmarked reports whether the upload of a shared record is free of a damage marker.
func (v *Volume) isUnmarked(ctx context.Context, rec marker.Record) (bool, error) {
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

// archivedPause is how long no eviction asks again about such an object, and how long the log
// says nothing of further ones.
const archivedPause = time.Hour

// archivedObject is what an eviction found.
type archivedObject struct {
	rec   marker.Record // of the object
	turn  int64         // of Volume.asked
	until time.Time
}

// Archived reports whether the last eviction that asked found the file's object in an archive
// class. After an hour, or [Volume.AskAgain], nobody knows.
func (f *File) Archived() bool {
	use := f.use.Load()
	if use == nil {
		return false
	}
	a := use.archived.Load()
	if a == nil || a.turn != f.v.asked.turn.Load() || time.Now().After(a.until) {
		return false
	}
	rec, ok := f.Record()
	return ok && rec == a.rec
}

func (v *Volume) noteArchived(f *File, rec marker.Record) {
	now := time.Now()
	f.used().archived.Store(&archivedObject{rec, v.asked.turn.Load(), now.Add(archivedPause)})
	v.asked.mu.Lock()
	say := now.Sub(v.asked.archived) >= archivedPause
	if say {
		v.asked.archived = now
	}
	v.asked.mu.Unlock()
	if !say {
		return
	}
	key, err := v.registry.Key(rec, source.LogSuffix)
	v.log.Warn("objects are in an archive storage class and cannot be read, so their segments stay local; "+
		"exclude the tierfs prefix from the lifecycle rule that archives them, and restore them permanently", "first", key, "err", err)
}
