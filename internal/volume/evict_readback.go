package volume

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// While the recovery test fails, an object of the right size is no evidence that its segment can be read.
// Each eviction then first reads its object back, also if an operator has started it.

// ReadBack describes when and how evictions read their objects back.
type ReadBack struct {
	Required func() bool
	// Open returns the store as a recovery would see it, without the keys that the mount has in memory.
	Open func() (store *bucket.Bucket, release func() error)
}

// SetReadBack applies to the evictions that begin later.
func (sc *StoreCheck) SetReadBack(r ReadBack) { sc.readBack.Store(&r) }

func (sc *StoreCheck) requiresReadBack() bool {
	r := sc.readBack.Load()
	return r != nil && r.Required()
}

// download reads and decodes a whole object, and reports whether it has the marker's digest.
func (sc *StoreCheck) download(ctx context.Context, rec marker.Marker) (bool, error) {
	stored, err := sc.reader.UploadOf(rec)
	if err != nil {
		return false, err
	}
	store, release := sc.readBack.Load().Open()
	defer release()
	return stored.Verify(ctx, store)
}

// readBack confirms that the object decodes to the local file, if that is required. The file of a repair
// is known to differ, so its object only has to be intact.
func (e *eviction) readBack(ctx context.Context) error {
	if !e.storeCheck.requiresReadBack() {
		return nil
	}
	f := e.s.File
	rec, uploaded := f.Record()
	if !uploaded {
		return refuse(status.ReasonChanged)
	}

	// The errors are no refusals, so that the caller backs off before the next download.
	objectIntact, err := e.storeCheck.download(ctx, rec)
	if err != nil {
		return fmt.Errorf("the recovery test fails, and the segment's object cannot be read back: %w", err)
	}
	if e.damage.isSuspect(f) { // it can only be evicted as a repair
		if !objectIntact {
			return fmt.Errorf("both %s and its object are damaged", e.name)
		}
		return nil
	}

	fileIntact, err := e.reader.EqualsObject(ctx, e.fd, rec, objectIntact)
	switch {
	case err != nil:
		return err
	case !fileIntact:
		e.damage.Suspect(f)
		return refuse(status.ReasonChanged)
	case !objectIntact:
		return e.replaceDamagedObject(ctx, rec)
	}
	return nil
}

// replaceDamagedObject has an intact segment uploaded again. It never returns nil.
func (e *eviction) replaceDamagedObject(ctx context.Context, rec marker.Marker) error {
	if rec.Shared() { // or the next upload would adopt the same object
		copies, err := e.reader.CopiesOf(rec)
		if err != nil {
			return err
		}
		if err := copies.MarkBad(ctx, rec); err != nil {
			return err
		}
	}

	f := e.s.File
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded || *f.rec != rec {
		return refuse(status.ReasonChanged)
	}
	e.log.Error("an object is damaged; the local segment is intact and will be uploaded again", "segment", e.name, "upload", rec.UploadID, alert.Event())
	return cmp.Or(e.markers.endUpload("evict:tombstone", f, byObjectLoss), refuse(status.ReasonLost))
}
