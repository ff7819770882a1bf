package s3

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/tierfs/tierfs/internal/objstore/transport"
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
	*transport.TokenCache[aws.Credentials]
	ahead time.Duration // how much too early the SDK reports an expiry
}

func newRenewal() *renewal {
	return &renewal{transport.NewTokenCache[aws.Credentials](renewalBackoff, nil), minRenewAhead + rand.N(minRenewAhead)}
}

// configure must be applied to each cache that get retrieves from.
func (r *renewal) configure(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = r.ahead }

// get waits for retrieve only if there are no valid credentials.
func (r *renewal) get(ctx context.Context, retrieve aws.CredentialsProviderFunc) (aws.Credentials, error) {
	found, err := r.Get(ctx, func(ctx context.Context) (transport.Token[aws.Credentials], error) {
		found, err := retrieve(ctx)
		return r.tokenOf(found), err
	})

	// Calls in flight continue after the store is closed. With a context that has ended, retrieve
	// returns at once, and its error names the source of the credentials.
	if errors.Is(err, transport.ErrTokensClosed) || (err != nil && ctx.Err() != nil) {
		return retrieve(ctx)
	}
	return found, err
}

// tokenOf adds the times until which credentials are used.
func (r *renewal) tokenOf(c aws.Credentials) transport.Token[aws.Credentials] {
	reported := c.Expires.Round(0) // the monotonic clock stops while the machine is suspended
	if !c.CanExpire {
		reported = time.Now().AddDate(100, 0, 0)
	}

	// The SDK reports the true expiry of instance keys that arrive with less than 15 minutes left. It
	// keeps instance keys in use by itself if their renewal fails.
	expires := reported
	if c.Source != ec2rolecreds.ProviderName {
		expires = expires.Add(r.ahead)
	}
	return transport.Token[aws.Credentials]{Value: c, RenewAt: reported, Expires: expires.Add(-expiryMargin)}
}
