package azure

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

const (
	tokenTimeout  = 10 * time.Second // for one token, including all attempts of the SDK's chain
	renewAhead    = 5 * time.Minute  // before a token expires, unless the chain sets a time
	renewInterval = 30 * time.Second // between two early renewals
	tokenScope    = "https://storage.azure.com/.default"

	// freshClaims is an empty set of claims. It makes the SDK bypass its token caches, one of which
	// is process-wide.
	freshClaims = `{"access_token":{}}`
)

// tokens supplies a bearer token for every request.
//
// The SDK's own token policy is not used, because it makes requests wait beyond their contexts,
// retries requests on its own, and panics on some 401 challenges.
type tokens struct {
	chain  func() (azcore.TokenCredential, error) // a new chain reads its settings again
	cache  *transport.TokenCache[string]
	source atomic.Pointer[tokenSource]
}

// tokenSource is one instance of the credential chain.
type tokenSource struct {
	azcore.TokenCredential
	fresh atomic.Bool // the next fetch must bypass the SDK's caches
}

// newTokens creates the credential chain immediately, so that wrong settings are reported early.
func newTokens(chain func() (azcore.TokenCredential, error), log *slog.Logger) (*tokens, error) {
	source, err := chain()
	if err != nil {
		return nil, fmt.Errorf("credentials of the Azure SDK: %s", transport.OneLine(err.Error()))
	}
	warn := func(validFor time.Duration, err error) {
		log.Warn("cannot renew the store's access token yet", "valid_for", validFor.Round(time.Second), "err", noToken(err))
	}
	t := &tokens{chain: chain, cache: transport.NewTokenCache[string](renewInterval, warn)}
	t.source.Store(&tokenSource{TokenCredential: source})
	return t, nil
}

// tokenError reports a failure to get a token.
type tokenError struct{ error }

func (e tokenError) Unwrap() error { return e.error }

// Source implements transport.NoCredentials.
func (e tokenError) Source() string { return "the Azure SDK" }

// Classify implements transport.NoCredentials.
func (e tokenError) Classify() error { return noToken(e.error) }

func (t *tokens) get(ctx context.Context) (string, error) { return t.cache.Get(ctx, t.fetch) }

func (t *tokens) fetch(ctx context.Context) (transport.Token[string], error) {
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	source := t.source.Load()
	token, err := source.request(ctx)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("no token within %v: %w", tokenTimeout, ctx.Err())
	}
	if err != nil {
		return transport.Token[string]{}, err
	}

	source.fresh.Store(false)
	if token.RefreshOn.IsZero() {
		token.RefreshOn = token.ExpiresOn.Add(-renewAhead)
	}
	return transport.Token[string]{Value: token.Token, RenewAt: token.RefreshOn, Expires: token.ExpiresOn}, nil
}

func (s *tokenSource) request(ctx context.Context) (azcore.AccessToken, error) {
	scopes := []string{tokenScope}
	if s.fresh.Load() {
		token, err := s.GetToken(ctx, policy.TokenRequestOptions{Scopes: scopes, Claims: freshClaims})
		if err == nil { // credentials that run a CLI tool reject claims
			return token, nil
		}
	}
	return s.GetToken(ctx, policy.TokenRequestOptions{Scopes: scopes})
}

// forget discards the token and all state that the credential chain has cached.
func (t *tokens) forget() {
	credential, err := t.chain()
	if err != nil { // unlikely: the same environment worked at startup
		credential = t.source.Load().TokenCredential
	}
	source := &tokenSource{TokenCredential: credential}
	source.fresh.Store(true)
	t.source.Store(source)
	t.cache.Forget()
}

// defaultChain returns a constructor for the SDK's default credential chain, which sends its
// requests through pool.
func defaultChain(pool *http.Transport) func() (azcore.TokenCredential, error) {
	pool.Proxy = transport.BypassLocalServices(pool.Proxy)
	return func() (azcore.TokenCredential, error) {
		o := &azidentity.DefaultAzureCredentialOptions{}
		o.Transport = &http.Client{Transport: pool}
		return azidentity.NewDefaultAzureCredential(o)
	}
}
