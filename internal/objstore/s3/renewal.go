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
	// Credentials are renewed for the last quarter of their lifetime, and at least between minRenewAhead
	// and twice that before they expire, at a different time on each broker.
	minRenewAhead = 150 * time.Second
	// renewalBackoff is the time between two early renewals.
	renewalBackoff = time.Second
	// expiryMargin is how long credentials must still be valid for a request to use them.
	expiryMargin = 10 * time.Second
)

// renewal renews credentials in the background while the current ones are valid. With the SDK's cache
// alone, requests would wait for a provider that hangs.
type renewal struct {
	*transport.TokenCache[aws.Credentials]
	ahead time.Duration // how long before their expiry credentials are renewed at the latest
}

func newRenewal() *renewal {
	return &renewal{transport.NewTokenCache[aws.Credentials](renewalBackoff, nil), minRenewAhead + rand.N(minRenewAhead)}
}

// get waits for retrieve only if there are no valid credentials. source is the SDK's provider that
// retrieve asks.
func (r *renewal) get(ctx context.Context, source aws.CredentialsProvider, retrieve aws.CredentialsProviderFunc) (aws.Credentials, error) {
	found, err := r.Get(ctx, func(ctx context.Context) (transport.Token[aws.Credentials], error) {
		bypassCache(source)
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

// bypassCache makes the next retrieval ask the provider. The SDK's cache would hide a failure, and
// return its old credentials for a minute, even expired ones. That is right only for instance keys, which
// AWS continues to accept during an outage of the metadata service.
func bypassCache(source aws.CredentialsProvider) {
	cache, ok := source.(*aws.CredentialsCache)
	if ok && !cache.IsCredentialsProvider((*ec2rolecreds.Provider)(nil)) {
		cache.Invalidate()
	}
}

// tokenOf adds the times until which credentials are used.
func (r *renewal) tokenOf(c aws.Credentials) transport.Token[aws.Credentials] {
	expires := c.Expires.Round(0) // the monotonic clock stops while the machine is suspended
	if !c.CanExpire {
		expires = time.Now().AddDate(100, 0, 0)
	}

	ahead := max(r.ahead, time.Until(expires)/4)
	token := transport.Token[aws.Credentials]{Value: c, RenewAt: expires.Add(-ahead), Expires: expires}
	if c.Source != ec2rolecreds.ProviderName { // those stay in use even after their expiry
		token.Expires = expires.Add(-expiryMargin)
	}
	return token
}
