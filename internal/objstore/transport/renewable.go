package transport

import (
	"errors"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Renewable tracks generations of credentials, so that a rejected request is retried once if the
// credentials can be renewed or have changed since the request began. Credentials are invalidated
// at most once a minute, because a repeated rejection has another cause. All methods are safe for
// concurrent use.
type Renewable struct {
	Invalidate func()        // makes later requests fetch new credentials; nil if not renewable
	Pause      time.Duration // minimum time between invalidations; 0 means a minute

	mu         sync.Mutex // guards the fields below; held during Invalidate
	generation int
	last       time.Time // time of the last invalidation
}

// Generation returns the generation of the credentials that a new request would use.
func (r *Renewable) Generation() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.generation
}

// Changed records that the credentials have changed without a rejection.
func (r *Renewable) Changed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.generation++
}

// Renew reports whether a rejected request that began in generation should be retried, either with
// credentials that have changed since or with credentials that are renewed now. Of several
// concurrent callers, one invalidates the credentials and all receive true.
func (r *Renewable) Renew(generation int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.generation != generation {
		return true
	}
	interval := r.Pause
	if interval == 0 {
		interval = time.Minute
	}
	if r.Invalidate == nil || time.Since(r.last) < interval {
		return false
	}
	r.last = time.Now()
	r.Invalidate()
	r.generation++
	return true
}

// ErrSkew means that the store rejected the request's timestamp. The next request uses the store's
// time.
var ErrSkew = errors.New("this machine's clock and the store's differ too much")

// Try is [Renewable.Try] for a call with a result.
func Try[T any](r *Renewable, call func() (T, error)) (result T, err error) {
	err = r.Try(func() error {
		result, err = call()
		return err
	})
	return result, err
}

// Try runs call, and immediately runs it once more if it failed with ErrSkew, or with
// objstore.ErrAuth and the credentials can be renewed.
func (r *Renewable) Try(call func() error) error {
	generation := r.Generation()
	err := call()
	if errors.Is(err, ErrSkew) || (errors.Is(err, objstore.ErrAuth) && r.Renew(generation)) {
		return call()
	}
	return err
}
