package s3

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/tierfs/tierfs/internal/base/sleep"
)

const (
	// Credentials are renewed between minRenewAhead and twice that before they expire, at a different
	// time on each broker.
	minRenewAhead = 150 * time.Second
	// renewalBackoff is the time between two early renewals.
	renewalBackoff = time.Second
	// expiryMargin is how long credentials must still be valid for a request to use them.
	expiryMargin = 10 * time.Second
)

// renewal renews credentials in the background while the current ones are valid. The SDK's cache only
// moves their expiry forward, so all requests would wait for a provider that hangs, or fail with it.
type renewal struct {
	ahead  time.Duration   // how much too early the SDK reports an expiry
	ctx    context.Context // ends at close
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	current    aws.Credentials
	generation int // the number of calls of forget
	running    bool
}

func newRenewal() *renewal {
	r := &renewal{ahead: minRenewAhead + rand.N(minRenewAhead)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// configure must be applied to each cache that get retrieves from.
func (r *renewal) configure(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = r.ahead }

// get waits for retrieve only if there are no valid credentials.
func (r *renewal) get(ctx context.Context, retrieve aws.CredentialsProviderFunc) (aws.Credentials, error) {
	r.mu.Lock()
	current, generation := r.current, r.generation
	valid := current.CanExpire && r.remaining(current) > expiryMargin
	if valid && current.Expired() && !r.running && r.ctx.Err() == nil {
		r.running = true
		r.work.Go(func() { r.renew(retrieve, generation) })
	}
	r.mu.Unlock()

	if valid {
		return current, nil
	}
	return r.fetch(ctx, retrieve, generation)
}

// remaining returns how long credentials are certain to be valid.
func (r *renewal) remaining(c aws.Credentials) time.Duration {
	reported := time.Until(c.Expires.Round(0))

	// The SDK reports the true expiry of instance keys that arrive with less than 15 minutes left. It
	// keeps instance keys in use by itself if their renewal fails.
	if c.Source == ec2rolecreds.ProviderName {
		return reported
	}
	return reported + r.ahead
}

func (r *renewal) renew(retrieve aws.CredentialsProviderFunc, generation int) {
	_, _ = r.fetch(r.ctx, retrieve, generation) // requests report a failure that outlasts the credentials
	sleep.For(r.ctx, renewalBackoff)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = false
}

// fetch retrieves credentials, and keeps them unless forget was called meanwhile.
func (r *renewal) fetch(ctx context.Context, retrieve aws.CredentialsProviderFunc, generation int) (aws.Credentials, error) {
	found, err := retrieve(ctx)

	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && generation == r.generation {
		r.current = found
	}
	return found, err
}

// forget discards the credentials.
func (r *renewal) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current = aws.Credentials{}
	r.generation++
}

// close ends the renewals in the background.
func (r *renewal) close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.work.Wait()
}
