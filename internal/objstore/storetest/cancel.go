package storetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

var cancelCases = []testCase{
	{"cancel_before", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "k", data(1, 10))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for name, err := range everyCall(ctx, s, "k", "l") {
			wantErr(t, name, err, context.Canceled)
			if c := objstore.Class(err); c != "canceled" {
				t.Fatalf("%s: class %q", name, c)
			}
		}
		wantMissing(t, s, "l")
		wantRange(t, s, "k", 0, data(1, 10))
	}},
	{"cancel_put_at_the_start", func(t *testing.T, s objstore.Store) { cancelPut(t, s, 0) }},
	{"cancel_put_half_way", func(t *testing.T, s objstore.Store) { cancelPut(t, s, cancelSize/2) }},
	{"cancel_put_near_the_end", func(t *testing.T, s objstore.Store) { cancelPut(t, s, cancelSize-64<<10) }},
	{"cancel_put_whose_source_continues", func(t *testing.T, s objstore.Store) { cancelPutSourceContinues(t, s, cancelSize/2) }},
	{"cancel_put_at_the_last_byte", func(t *testing.T, s objstore.Store) { cancelPutSourceContinues(t, s, cancelSize-1) }},
	{"cancel_put_keeps_old", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "d/k", data(9, 500))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := s.Put(ctx, "d/k", cancelingBody(t, cancelSize/2, cancel), objstore.PutOptions{})
		wantCanceled(t, err)
		wantRange(t, s, "d/k", 0, data(9, 500))
	}},
	{"cancel_get_half_way", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "k", data(1, cancelSize))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, err := s.GetRange(ctx, "k", 0, cancelSize)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if _, err := io.ReadFull(r, make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
		cancel()
		_, err = io.Copy(io.Discard, r)
		wantErr(t, "read", err, context.Canceled)
		wantRange(t, s, "k", 0, data(1, cancelSize))
	}},
	{"cancel_get_before_reading", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "k", data(1, cancelSize))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, err := s.GetRange(ctx, "k", 0, cancelSize)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		cancel()
		_, err = io.Copy(io.Discard, r)
		wantErr(t, "read", err, context.Canceled)
	}},
	{"canceled_put_waits_for_its_source", canceledPutWaits},
	{"deadline_over", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "k", data(1, 10))
		ctx, cancel := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
		defer cancel()
		for name, err := range everyCall(ctx, s, "k", "l") {
			wantErr(t, name, err, context.DeadlineExceeded)
		}
		wantMissing(t, s, "l")
		wantRange(t, s, "k", 0, data(1, 10))
	}},
	{"deadline_of_a_get", func(t *testing.T, s objstore.Store) {
		mustPut(t, s, "k", data(1, cancelSize))
		ctx, expire := expiring(t)
		r, err := s.GetRange(ctx, "k", 0, cancelSize)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		expire()
		_, err = io.Copy(io.Discard, r)
		wantErr(t, "read", err, context.DeadlineExceeded)
	}},
	{"deadline", func(t *testing.T, s objstore.Store) {
		ctx, expire := expiring(t)
		src := readerAt(func(b []byte, off int64) (int, error) {
			if off > 1<<20 {
				expire()
				time.Sleep(10 * time.Millisecond) // lets the store notice the deadline before the last byte
			}
			return pattern(1).ReadAt(b, off)
		})
		_, err := s.Put(ctx, "d/k", source(t, cancelSize, src), objstore.PutOptions{})
		wantErr(t, "put", err, context.DeadlineExceeded)
		if c := objstore.Class(err); c != "retry" {
			t.Fatalf("class %q", c)
		}
		wantMissing(t, s, "d/k")
	}},
}

// deadline is a context that expires when the test decides, regardless of the machine's speed.
type deadline struct {
	context.Context
	at   time.Time
	over chan struct{}
}

func expiring(t *testing.T) (ctx context.Context, expire func()) {
	d := deadline{context.WithoutCancel(t.Context()), time.Now().Add(time.Hour), make(chan struct{})}
	expire = sync.OnceFunc(func() { close(d.over) })
	t.Cleanup(expire)
	return d, expire
}

func (d deadline) Deadline() (time.Time, bool) { return d.at, true }
func (d deadline) Done() <-chan struct{}       { return d.over }

func (d deadline) Err() error {
	select {
	case <-d.over:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

const cancelSize = 3 << 20

// soon is the time limit for an operation that should not block. It is generous because the machine
// may be busy, but shorter than the stores' own upload timeouts.
const soon = 20 * time.Second

// everyCall makes every kind of call and returns the errors. Reads use key, puts use other, and
// deletes use both.
func everyCall(ctx context.Context, s objstore.Store, key, other string) map[string]error {
	_, getErr := s.GetRange(ctx, key, 0, 1)
	_, headErr := s.Head(ctx, key)
	_, listErr := s.List(ctx, "", "", objstore.ListOptions{})
	return map[string]error{
		"put":           ErrOf(s.Put(ctx, other, objstore.BytesBody(nil), objstore.PutOptions{})),
		"put if absent": ErrOf(s.Put(ctx, other, objstore.BytesBody(nil), absent)),
		"get":           getErr, "head": headErr, "list": listErr,
		"delete": s.Delete(ctx, key), "delete two": s.Delete(ctx, key, other),
	}
}

var errStopped = errors.New("source stopped")

// cancelingBody returns a body that calls cancel and fails when it is read beyond offset at.
func cancelingBody(t *testing.T, at int64, cancel func()) objstore.Body {
	src := readerAt(func(b []byte, off int64) (int, error) {
		if off+int64(len(b)) > at {
			cancel()
			return 0, errStopped
		}
		return pattern(1).ReadAt(b, off)
	})
	return source(t, cancelSize, src)
}

// wantCanceled accepts either the cancellation or the error of cancelingBody.
func wantCanceled(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, context.Canceled) && !errors.Is(err, errStopped) {
		t.Fatalf("put: got error %v, want one that says canceled", err)
	}
}

func cancelPut(t *testing.T, s objstore.Store, at int64) {
	for _, opts := range []objstore.PutOptions{{}, absent} {
		ctx, cancel := context.WithCancel(t.Context())
		var once sync.Once
		var canceled time.Time
		_, err := s.Put(ctx, "d/k", cancelingBody(t, at, func() {
			once.Do(func() { canceled = time.Now() })
			cancel()
		}), opts)
		cancel()
		wantCanceled(t, err)
		if d := time.Since(canceled); d > soon {
			t.Fatalf("took %v to end", d)
		}
		wantMissing(t, s, "d/k")
	}
}

// cancelPutSourceContinues cancels a Put when its source is read beyond offset at, but the source continues
// to return data. The Put must store the whole object or nothing.
func cancelPutSourceContinues(t *testing.T, s objstore.Store, at int64) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	src := readerAt(func(b []byte, off int64) (int, error) {
		if off+int64(len(b)) > at {
			cancel()
		}
		return pattern(1).ReadAt(b, off)
	})
	_, err := s.Put(ctx, "d/k", source(t, cancelSize, src), objstore.PutOptions{})
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	got, err := get(t.Context(), s, "d/k", 0, cancelSize)
	if errors.Is(err, objstore.ErrNotFound) {
		return
	}
	if err != nil || !bytes.Equal(got, data(1, cancelSize)) {
		t.Fatalf("part of an object, or %v", err)
	}
}

// canceledPutWaits checks that a canceled Put does not return while its source is still being read.
func canceledPutWaits(t *testing.T, s objstore.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	reading, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	src := readerAt(func(b []byte, off int64) (int, error) {
		if off > cancelSize/2 {
			once.Do(func() { close(reading) })
			<-release
		}
		return pattern(1).ReadAt(b, off)
	})
	body := source(t, cancelSize, src)
	done := make(chan error, 1)
	go func() { done <- ErrOf(s.Put(ctx, "d/k", body, objstore.PutOptions{})) }()
	<-reading
	cancel()
	select {
	case err := <-done:
		close(release)
		t.Fatalf("put ended while its source was being read: %v", err)
	case <-time.After(100 * time.Millisecond): // time for a premature return to show
	}
	close(release)
	wantErr(t, "put", <-done, context.Canceled)
	wantMissing(t, s, "d/k")
}
