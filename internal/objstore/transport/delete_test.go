package transport

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Keys whose deletes fail remain, and every other key is requested once.
func TestDeleteEach(t *testing.T) {
	var keys []string
	for i := range 100 {
		keys = append(keys, fmt.Sprintf("%03d", i))
	}
	for name, c := range map[string]struct {
		fails func(key string) bool
		most  int // requests that fail
	}{
		"none":  {func(string) bool { return false }, 0},
		"some":  {func(key string) bool { return key == "000" || key == "050" }, 2},
		"all":   {func(string) bool { return true }, deleteWorkers},
		"later": {func(key string) bool { return key >= "030" }, deleteWorkers},
	} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			var gone []string
			failed := 0
			err := DeleteEach(keys, func(key string) error {
				mu.Lock()
				defer mu.Unlock()
				if c.fails(key) {
					failed++
					return objstore.ErrTransient
				}
				gone = append(gone, key)
				return nil
			})
			if failed != c.most || (err != nil) != (c.most > 0) || (err != nil && !errors.Is(err, objstore.ErrTransient)) {
				t.Errorf("%v, %d failures", err, failed)
			}
			if err != nil {
				gone = append(gone, objstore.RemainingKeys(err, nil)...)
			}
			slices.Sort(gone)
			if !slices.Equal(gone, keys) {
				t.Errorf("deleted and left are %q", gone)
			}
		})
	}
}

// After a throttling response, the call sends no more requests and returns that error.
func TestDeleteEachThrottled(t *testing.T) {
	keys := make([]string, 100)
	var requests atomic.Int64
	under := make(chan struct{}, deleteWorkers)
	err := DeleteEach(keys, func(string) error {
		if requests.Add(1) == 1 {
			for range deleteWorkers - 1 { // the other requests are in flight
				under <- struct{}{}
			}
			return objstore.ErrThrottled
		}
		<-under
		return objstore.ErrTransient
	})
	if n := requests.Load(); n > deleteWorkers || !errors.Is(err, objstore.ErrThrottled) || len(objstore.RemainingKeys(err, nil)) != len(keys) {
		t.Errorf("%d requests, %d keys left, %v", n, len(objstore.RemainingKeys(err, nil)), err)
	}
}
