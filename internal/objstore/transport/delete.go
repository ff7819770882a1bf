package transport

import (
	"errors"
	"sync"

	"github.com/tierfs/tierfs/internal/objstore"
)

// deleteWorkers is the maximum number of concurrent requests in a DeleteEach.
const deleteWorkers = 16

// DeleteEach deletes objects with one request per key, for stores without a bulk delete. It runs up
// to 16 workers. Each failure stops one worker, so a store that rejects everything receives 16
// requests rather than one per key. After ErrThrottled no further request starts. The returned
// error is ErrThrottled or else the first error, and carries the keys that are not deleted yet; see
// objstore.WithRemainingKeys.
func DeleteEach(keys []string, deleteKey func(key string) error) error {
	d := deletion{rest: keys}
	var all sync.WaitGroup
	for range min(len(keys), deleteWorkers) {
		all.Go(func() {
			for key, ok := d.next(); ok; key, ok = d.next() {
				if err := deleteKey(key); err != nil {
					d.fail(key, err)
					return
				}
			}
		})
	}
	all.Wait()
	return objstore.WithRemainingKeys(d.err, append(d.failed, d.rest...))
}

// deletion is the state of one DeleteEach.
type deletion struct {
	mu     sync.Mutex // guards the fields below
	rest   []string   // keys that were not requested yet
	failed []string   // keys whose request failed
	err    error      // the first failure, or ErrThrottled
}

func (d *deletion) next() (key string, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.rest) == 0 || errors.Is(d.err, objstore.ErrThrottled) {
		return "", false
	}
	key = d.rest[0]
	d.rest = d.rest[1:]
	return key, true
}

func (d *deletion) fail(key string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed = append(d.failed, key)
	if d.err == nil || errors.Is(err, objstore.ErrThrottled) {
		d.err = err
	}
}
