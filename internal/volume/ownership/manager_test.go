//go:build system

package ownership

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// The tests of package volume cover the protocol with real volumes. These tests cover the
// locking.

// emptyVolume is a volume without segments. A claim of a new volume needs no other method.
type emptyVolume struct{ Volume }

func (emptyVolume) ConfirmsStore(context.Context) bool { return true }

// newManager returns the Manager of a new volume.
func newManager(t *testing.T, store *sim.Store) *Manager {
	t.Helper()
	tempDir := func() int {
		dir, err := os.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = dir.Close() })
		return int(dir.Fd())
	}
	run := func(_ string, do func() error) error { return do() }
	log := slog.New(slog.DiscardHandler)
	registry, err := backing.LoadRegistry(tempDir(), run, log)
	if err != nil {
		t.Fatal(err)
	}
	m, err := Open(Options{
		Root: tempDir(), StateDir: tempDir(), Volume: emptyVolume{}, Registry: registry,
		Store: bucket.Plain(store), Location: backing.Location{Prefix: "p"}, Step: run, Point: run, Log: log,
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// A check holds no mutex during a store request, and a second check can stop waiting for the first.
func TestStoreRequestsBlockOnlyChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := sim.New(sim.Options{})
		m := newManager(t, store)
		respond := make(chan struct{})
		store.SetHook(func(context.Context, string, string) error {
			<-respond
			return nil
		})
		first := make(chan error, 1)
		go func() { first <- m.Heartbeat(t.Context()) }()
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		synctest.Wait()
		if !errors.Is(m.Check(canceled), context.Canceled) {
			t.Error("a second check did not end with its context")
		}
		if err := m.Err(); err == nil || errors.Is(err, ErrNotOwner) {
			t.Errorf("before the store has responded: %v", err)
		}
		for ; len(first) == 0; synctest.Wait() {
			if m.mu.TryLock() {
				m.mu.Unlock()
			} else {
				t.Error("the mutex is held during a store request")
			}
			respond <- struct{}{}
		}
		if err := errors.Join(<-first, m.Err()); err != nil {
			t.Error(err)
		}
	})
}

// Concurrent callers claim the volume once, and lose no increment of the serial number.
func TestConcurrentHeartbeats(t *testing.T) {
	const callers = 8
	m := newManager(t, sim.New(sim.Options{}))
	before := m.Identity()
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			if err := errors.Join(m.FinalHeartbeat(t.Context()), m.Err()); err != nil || m.Identity() != before {
				t.Errorf("got %v and identity %+v, want %+v", err, m.Identity(), before)
			}
		})
	}
	all.Wait()
	var saved backing.Epoch
	if err := backing.ReadJSON(m.opt.StateDir, backing.EpochFile, &saved); err != nil {
		t.Fatal(err)
	}
	if !saved.Claimed || saved.Epoch != 1 || saved.Serial != callers {
		t.Errorf("saved %+v, want a claim of epoch 1 with serial number %d", saved, callers)
	}
}

// A heartbeat that waits for the disk does not keep its predecessor from being repeated. A mount
// that has lost the volume repeats none.
func TestRepeatHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := sim.New(sim.Options{})
		m := newManager(t, store)
		if err := m.Heartbeat(t.Context()); err != nil {
			t.Fatal(err)
		}
		repeats := func(want bool, wantErr error) {
			t.Helper()
			before := store.Count("put")
			err := m.RepeatHeartbeat(t.Context())
			if got := store.Count("put") > before; got != want || !errors.Is(err, wantErr) {
				t.Errorf("repeated: %v; %v", got, err)
			}
		}
		time.Sleep(HeartbeatInterval / 2)
		repeats(false, nil)

		resumed := make(chan struct{})
		m.opt.Point = func(_ string, do func() error) error {
			<-resumed
			return do()
		}
		var beating sync.WaitGroup
		defer beating.Wait()
		defer close(resumed)
		beating.Go(func() { _ = m.Heartbeat(t.Context()) })
		time.Sleep(HeartbeatInterval / 2)
		repeats(true, nil)

		time.Sleep(HeartbeatInterval)
		m.setEpoch(m.snapshot().Epoch + 1) // so the store names another mount
		repeats(false, ErrNotOwner)
	})
}
