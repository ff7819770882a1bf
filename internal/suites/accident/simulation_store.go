package accident

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// simulatedStore gives each request a latency that depends only on the seed, the time and the request. The
// responses therefore arrive one at a time, in an order that does not depend on Go's scheduler.
type simulatedStore struct {
	seed    uint64
	objects *sim.Store
	began   time.Time

	mu       sync.Mutex // guards the fields below
	readOnly map[string]bool
	changed  []string
}

func newSimulatedStore(seed uint64) *simulatedStore {
	return &simulatedStore{seed: seed, objects: sim.New(sim.Options{}), began: time.Now(), readOnly: map[string]bool{}}
}

func (s *simulatedStore) refuseWrites(prefix string) (undo func()) {
	set := func(refuses bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.readOnly[prefix+"/"] = refuses
	}
	set(true)
	return func() { set(false) }
}

// change records a PUT or a DELETE, unless the store refuses it.
func (s *simulatedStore) change(client, operation string, keys ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		for prefix, refuses := range s.readOnly {
			if refuses && strings.HasPrefix(key, prefix) {
				return fmt.Errorf("%s %s: %w", operation, key, objstore.ErrAuth)
			}
		}
		s.changed = append(s.changed, fmt.Sprintf("%11.6f s  %s: %s %s", time.Since(s.began).Seconds(), client, operation, key))
	}
	return nil
}

// changes returns the PUTs and DELETEs in the order of their times.
func (s *simulatedStore) changes() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(s.changed))
}

// storeClient is the store as one volume sees it.
type storeClient struct {
	store *simulatedStore
	name  string
	// instant is set for the commands, which make requests under locks. The daemons then stand still while
	// a command runs.
	instant bool
}

// delay takes one to two milliseconds.
func (c storeClient) delay(operation, key string) {
	if c.instant {
		return
	}
	hash := bubble.Hash(c.store.seed, time.Now().UnixNano(), c.name, operation, bubble.WithoutIDs(key))
	time.Sleep(time.Millisecond + time.Duration(hash>>1)%time.Millisecond)
}

func (c storeClient) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	c.delay("put", key)
	if err := c.store.change(c.name, "put", key); err != nil {
		return objstore.PutResult{}, err
	}
	return c.store.objects.Put(ctx, key, body, o)
}

func (c storeClient) Delete(ctx context.Context, keys ...string) error {
	c.delay("delete", fmt.Sprint(len(keys)))
	if err := c.store.change(c.name, "delete", keys...); err != nil {
		return err
	}
	return c.store.objects.Delete(ctx, keys...)
}

func (c storeClient) Head(ctx context.Context, key string) (objstore.Info, error) {
	c.delay("head", key)
	return c.store.objects.Head(ctx, key)
}

func (c storeClient) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	c.delay(fmt.Sprint("get ", off), key)
	return c.store.objects.GetRange(ctx, key, off, n)
}

func (c storeClient) List(ctx context.Context, prefix, after string, o objstore.ListOptions) (objstore.Page, error) {
	c.delay("list", prefix)
	return c.store.objects.List(ctx, prefix, after, o)
}
