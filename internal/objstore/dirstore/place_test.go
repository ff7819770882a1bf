package dirstore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// requireSentinel rejects a directory that lacks the sentinel file.
func requireSentinel(d dirstore.Candidate) error {
	if !d.HasSentinel() {
		return errors.New("there is no sign")
	}
	return nil
}

func at(t testing.TB, path string) *dirstore.PathStore {
	t.Helper()
	p := dirstore.At(path, requireSentinel)
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func initialised(t testing.TB, path string) string {
	t.Helper()
	if err := dirstore.Initialise(path); err != nil {
		t.Fatal(err)
	}
	return path
}

// A store that is looked up by its path at each request passes the contract suite.
func TestPathStore(t *testing.T) {
	storetest.Run(t, "fs", func(t testing.TB) objstore.Store { return at(t, initialised(t, t.TempDir())) })
}

// A store that is looked up by its path at each request passes the contract's tests of
// deadlines.
func TestPathStoreDeadlines(t *testing.T) {
	storetest.Deadlines(t, func(t testing.TB) objstore.Store { return at(t, initialised(t, t.TempDir())) })
}

// A store gets its sentinel file with the first object. That file is not an object, and no key can
// reach it.
func TestSentinel(t *testing.T) {
	dir := t.TempDir()
	put(t, open(t, dir), "a/x", "bytes") // without the sentinel file
	p := dirstore.At(dir, func(d dirstore.Candidate) error {
		if !d.Has("a") || d.Has("b") || d.Has("a/x/y") || !d.WasOpened() {
			t.Error("it does not know what is in the store")
		}
		return nil
	})
	defer p.Close()
	if _, err := p.Head(t.Context(), "a/x"); err != nil || dirstore.Initialised(dir) {
		t.Errorf("%v; reading must not change the store", err)
	}
	put(t, p, "a/y", "more")
	if !dirstore.Initialised(dir) {
		t.Error("it has no sign")
	}
	wantTree(t, dir, ".tierfs-store .tierfs-tmp a a/x a/y")
	page, err := p.List(t.Context(), "", "", objstore.ListOptions{})
	if err != nil || len(page.Objects) != 2 {
		t.Errorf("%+v, %v", page, err)
	}
	if err := p.Delete(t.Context(), ".tierfs-store"); !errors.Is(err, objstore.ErrInvalid) {
		t.Errorf("delete of the sign: %v", err)
	}
	initialised(t, dir)
}

// A hanging file system does not block callers forever, because the store may have been remounted
// in the meantime.
func TestLookupThatHangs(t *testing.T) {
	dir := initialised(t, t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		respond := make(chan struct{})
		var lookups atomic.Int32
		p := dirstore.At(dir, func(dirstore.Candidate) error {
			if lookups.Add(1) == 1 {
				<-respond
			}
			return nil
		})
		for range 5 {
			short, end := context.WithTimeout(t.Context(), time.Second)
			if err := p.Check(short); !errors.Is(err, context.DeadlineExceeded) || lookups.Load() != 1 {
				t.Errorf("%v after %d lookups", err, lookups.Load())
			}
			end()
		}
		time.Sleep(time.Minute)
		for range 2 {
			short, end := context.WithTimeout(t.Context(), time.Second)
			if err := p.Check(short); err != nil {
				t.Error(err)
			}
			end()
		}
		close(respond)
		synctest.Wait()
		if err := errors.Join(p.Check(t.Context()), p.Close()); err != nil {
			t.Error(err)
		}
	})
}
