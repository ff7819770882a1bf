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
	tokenTimeout = 10 * time.Second // for one token, with all tries of the SDK's chain
	renewAhead   = 5 * time.Minute  // of a token's end, where the chain does not say when
	renewPause   = 30 * time.Second // between two renewals ahead of time
	tokenScope   = "https://storage.azure.com/.default"

	// freshClaims has the SDK pass by its caches, of which one is the process's. They
	// claim nothing.
	freshClaims = `{"access_token":{}}`
)

var errClosed = errors.New("the store is closed")

// tokens has a bearer token for every request, and gets the next token before the
// last has ended. A request waits only when there is none that is valid, and never
// longer than its context lets it; whoever waits, waits for the same token.
//
// (The SDK's policy for this has its waiters wait beyond their contexts, repeats
// requests by itself, and panics at some challenges of a 401.)
type tokens struct {
	chain func() (azcore.TokenCredential, error) // made anew, it reads its settings again
	log   *slog.Logger
	ctx   context.Context // ends with the store
	end   context.CancelFunc
	work  sync.WaitGroup

	mu     sync.Mutex // guards what follows
	source azcore.TokenCredential
	token  azcore.AccessToken
	fresh  bool      // the next token must be another than the last
	began  time.Time // when the last flight began
	flight *flight   // nil while no token is on its way
}

// flight is a token on its way. Its fields are set before done is closed.
type flight struct {
	done  chan struct{}
	token azcore.AccessToken
	err   error
}

// newTokens makes the first chain, so that wrong settings of it are known at once.
func newTokens(chain func() (azcore.TokenCredential, error), log *slog.Logger) (*tokens, error) {
	source, err := chain()
	if err != nil {
		return nil, fmt.Errorf("credentials of the Azure SDK: %s", wire.OneLine(err.Error()))
	}
	t := &tokens{chain: chain, source: source, log: log}
	t.ctx, t.end = context.WithCancel(context.Background())
	return t, nil
}

// tokenError is the failure to get a token.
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

// current returns the token to use now, or the flight to wait for, and has a token
// renewed that is soon to end.
func (t *tokens) current(now time.Time) (azcore.AccessToken, *flight, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return azcore.AccessToken{}, nil, errClosed
	}
	if now.Before(t.token.ExpiresOn) {
		if renewal(t.token).Before(now) && t.flight == nil && now.Sub(t.began) >= renewPause {
			t.depart(now)
		}
		return t.token, nil, nil
	}
	if t.flight == nil {
		t.depart(now)
	}
	return azcore.AccessToken{}, t.flight, nil
}

func renewal(token azcore.AccessToken) time.Time {
	if !token.RefreshOn.IsZero() {
		return token.RefreshOn
	}
	return token.ExpiresOn.Add(-renewAhead)
}

// depart begins to get a token. mu is held.
func (t *tokens) depart(now time.Time) {
	f, source, fresh := &flight{done: make(chan struct{})}, t.source, t.fresh
	t.flight, t.began = f, now
	t.work.Go(func() {
		f.token, f.err = t.fetch(source, fresh)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.arrive(f)
		close(f.done)
	})
}

// arrive keeps what a flight brought, unless it was forgotten meanwhile. mu is held.
func (t *tokens) arrive(f *flight) {
	if t.flight != f {
		return
	}
	t.flight = nil
	if f.err == nil {
		t.token, t.fresh = f.token, false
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
	if !fresh || err != nil { // those that ask a tool of the SDK's take no claims
		token, err = source.GetToken(ctx, o)
	}
	if err != nil && ctx.Err() != nil {
		return token, fmt.Errorf("no token within %v: %w", tokenTimeout, ctx.Err())
	}
	return token, err
}

// forget throws the token away, with all that the chain remembers.
func (t *tokens) forget() {
	source, err := t.chain()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.token, t.flight, t.fresh = azcore.AccessToken{}, nil, true
	if err == nil { // the environment cannot have changed: it was good at the start
		t.source = source
	}
}

// close ends a flight and waits for its end.
func (t *tokens) close() {
	t.mu.Lock()
	t.end()
	t.mu.Unlock()
	t.work.Wait()
}

// defaultChain makes the SDK's chain of credentials, which reach their services by
// way of pool.
func defaultChain(pool *http.Transport) func() (azcore.TokenCredential, error) {
	pool.Proxy = wire.NotForNeighbours(pool.Proxy)
	return func() (azcore.TokenCredential, error) {
		o := &azidentity.DefaultAzureCredentialOptions{}
		o.Transport = &http.Client{Transport: pool}
		return azidentity.NewDefaultAzureCredential(o)
	}
}
