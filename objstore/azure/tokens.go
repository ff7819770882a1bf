package azure

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/tierfs/tierfs/objstore/wire"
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

var errClosed = errors.New("the store is closed")

// tokens supplies a bearer token for every request, and renews the token before it expires. A
// request waits only if there is no valid token, and never beyond its context. All waiting requests
// share one fetch.
//
// The SDK's own token policy is not used, because it makes requests wait beyond their contexts,
// retries requests on its own, and panics on some 401 challenges.
type tokens struct {
	chain  func() (azcore.TokenCredential, error) // a new chain reads its settings again
	log    *slog.Logger
	ctx    context.Context // canceled when the store is closed
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	source azcore.TokenCredential
	token  azcore.AccessToken
	fresh  bool      // the next fetch must bypass the SDK's caches
	began  time.Time // when the last fetch began
	flight *flight   // nil unless a fetch is in flight
}

// flight is a token fetch in progress. Its fields are set before done is closed.
type flight struct {
	done  chan struct{}
	token azcore.AccessToken
	err   error
}

// newTokens creates the credential chain immediately, so that wrong settings are reported early.
func newTokens(chain func() (azcore.TokenCredential, error), log *slog.Logger) (*tokens, error) {
	source, err := chain()
	if err != nil {
		return nil, fmt.Errorf("credentials of the Azure SDK: %s", wire.OneLine(err.Error()))
	}
	t := &tokens{chain: chain, source: source, log: log}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t, nil
}

// tokenError reports a failure to get a token.
type tokenError struct{ error }

func (e tokenError) Unwrap() error { return e.error }

// Source implements wire.NoCredentials.
func (e tokenError) Source() string { return "the Azure SDK" }

// Classify implements wire.NoCredentials.
func (e tokenError) Classify() error { return noToken(e.error) }

func (t *tokens) get(ctx context.Context) (string, error) {
	token, f, err := t.current(time.Now())
	if f == nil || err != nil {
		return token.Token, err
	}
	select {
	case <-f.done:
		return f.token.Token, f.err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// current returns a valid token, or the fetch to wait for. It starts a renewal if the token expires
// soon.
func (t *tokens) current(now time.Time) (azcore.AccessToken, *flight, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return azcore.AccessToken{}, nil, errClosed
	}
	if now.Before(t.token.ExpiresOn) {
		if renewal(t.token).Before(now) && t.flight == nil && now.Sub(t.began) >= renewInterval {
			t.startFetch(now)
		}
		return t.token, nil, nil
	}
	if t.flight == nil {
		t.startFetch(now)
	}
	return azcore.AccessToken{}, t.flight, nil
}

func renewal(token azcore.AccessToken) time.Time {
	if !token.RefreshOn.IsZero() {
		return token.RefreshOn
	}
	return token.ExpiresOn.Add(-renewAhead)
}

// startFetch starts to fetch a token. t.mu must be held.
func (t *tokens) startFetch(now time.Time) {
	f := &flight{done: make(chan struct{})}
	source := t.source
	fresh := t.fresh
	t.flight = f
	t.began = now
	t.work.Go(func() {
		f.token, f.err = t.fetch(source, fresh)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.finishFetch(f)
		close(f.done)
	})
}

// finishFetch stores the result of f, unless forget was called since f started. t.mu must be held.
func (t *tokens) finishFetch(f *flight) {
	if t.flight != f {
		return
	}
	t.flight = nil
	if f.err == nil {
		t.token = f.token
		t.fresh = false
	} else if left := time.Until(t.token.ExpiresOn); left > 0 && t.ctx.Err() == nil {
		t.log.Warn("cannot renew the store's access token yet", "valid_for", left.Round(time.Second), "err", noToken(f.err))
	}
}

func (t *tokens) fetch(source azcore.TokenCredential, fresh bool) (token azcore.AccessToken, err error) {
	ctx, cancel := context.WithTimeout(t.ctx, tokenTimeout)
	defer cancel()
	o := policy.TokenRequestOptions{Scopes: []string{tokenScope}}
	if fresh {
		o.Claims = freshClaims
		token, err = source.GetToken(ctx, o)
		o.Claims = ""
	}
	if !fresh || err != nil { // credentials that run a CLI tool reject claims
		token, err = source.GetToken(ctx, o)
	}
	if err != nil && ctx.Err() != nil {
		return token, fmt.Errorf("no token within %v: %w", tokenTimeout, ctx.Err())
	}
	return token, err
}

// forget discards the token and all state that the credential chain has cached.
func (t *tokens) forget() {
	source, err := t.chain()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.token = azcore.AccessToken{}
	t.flight = nil
	t.fresh = true
	if err == nil { // an error is unlikely: the same environment worked at startup
		t.source = source
	}
}

// close cancels any fetch and waits for it to end.
func (t *tokens) close() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.work.Wait()
}

// defaultChain returns a constructor for the SDK's default credential chain, which sends its
// requests through pool.
func defaultChain(pool *http.Transport) func() (azcore.TokenCredential, error) {
	pool.Proxy = wire.BypassLocalServices(pool.Proxy)
	return func() (azcore.TokenCredential, error) {
		o := &azidentity.DefaultAzureCredentialOptions{}
		o.Transport = &http.Client{Transport: pool}
		return azidentity.NewDefaultAzureCredential(o)
	}
}
