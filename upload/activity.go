package upload

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// activity records when one try of an upload last transferred bytes. It distinguishes a slow upload
// from a hung upload.
type activity struct {
	began time.Time
	at    atomic.Pointer[time.Time]
}

func (a *activity) touch() {
	now := time.Now()
	a.at.Store(&now)
}

// pause records that the try does not need the store until the next touch.
func (a *activity) pause() { a.at.Store(nil) }

// last returns the time of the last transfer. sending is false unless the try needs the store.
func (a *activity) last() (at time.Time, sending bool) {
	if at := a.at.Load(); at != nil {
		return *at, true
	}
	return time.Time{}, false
}

// observe returns a store whose uploads and downloads count as activity.
func (a *activity) observe(s objstore.Store) objstore.Store { return observedStore{s, a} }

type observedStore struct {
	objstore.Store
	a *activity
}

func (s observedStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	body.R = observedReader{body.R, s.a}
	if body.Unlimited != nil {
		body.Unlimited = observedReader{body.Unlimited, s.a}
	}
	return s.Store.Put(ctx, key, body, opts)
}

func (s observedStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	r, err := s.Store.GetRange(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	return observedDownload{r, s.a}, nil
}

type observedReader struct {
	r io.ReaderAt
	a *activity
}

func (o observedReader) ReadAt(p []byte, off int64) (int, error) {
	defer o.a.touch()
	return o.r.ReadAt(p, off)
}

type observedDownload struct {
	io.ReadCloser
	a *activity
}

func (o observedDownload) Read(p []byte) (int, error) {
	defer o.a.touch()
	return o.ReadCloser.Read(p)
}

// progressed returns when a running try last made progress. Verifying the segment counts as
// progress, because that only reads the local disk.
func (a *activity) progressed() time.Time {
	if at, sending := a.last(); sending {
		return at
	}
	return time.Now()
}
