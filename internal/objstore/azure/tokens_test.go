package azure

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// issuer is a configurable source of tokens that last an hour.
type issuer struct {
	made, requests atomic.Int64
	fail           atomic.Pointer[error]
	hang           atomic.Pointer[chan struct{}] // blocks requests until closed
	claimed        atomic.Int64                  // requests that bypass all caches
}

func (i *issuer) chain() (azcore.TokenCredential, error) {
	i.made.Add(1)
	return i, nil
}

func (i *issuer) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	if o.Claims != "" {
		i.claimed.Add(1)
		return azcore.AccessToken{}, errors.New("no claims")
	}
	n := i.requests.Add(1)
	if hang := i.hang.Load(); hang != nil {
		select {
		case <-*hang:
		case <-ctx.Done():
			return azcore.AccessToken{}, ctx.Err()
		}
	}
	if err := i.fail.Load(); err != nil {
		return azcore.AccessToken{}, *err
	}
	return azcore.AccessToken{Token: string(rune('a' + n - 1)), ExpiresOn: time.Now().Add(time.Hour)}, nil
}

func withTokens(t *testing.T, run func(t *testing.T, i *issuer, tk *tokens)) {
	synctest.Test(t, func(t *testing.T) {
		i := &issuer{}
		tk, err := newTokens(i.chain, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer tk.cache.Close()
		run(t, i, tk)
	})
}

func wantToken(t *testing.T, tk *tokens, want string) {
	t.Helper()
	if got, err := tk.get(t.Context()); got != want || err != nil {
		t.Fatalf("token %q, %v; want %q", got, err, want)
	}
}

// The next token is fetched before the current one expires, no caller waits for it, and a failing
// service is retried only occasionally.
func TestTokensAhead(t *testing.T) {
	withTokens(t, func(t *testing.T, i *issuer, tk *tokens) {
		wantToken(t, tk, "a")
		time.Sleep(54 * time.Minute)
		wantToken(t, tk, "a")
		if n := i.requests.Load(); n != 1 {
			t.Fatalf("%d requests after 54 min", n)
		}
		down := errors.New("down")
		i.fail.Store(&down)
		time.Sleep(2 * time.Minute)
		for range 120 { // for a minute
			wantToken(t, tk, "a")
			time.Sleep(500 * time.Millisecond)
		}
		if n := i.requests.Load(); n != 3 {
			t.Fatalf("%d requests, should be every 30 s", n)
		}
		i.fail.Store(nil)
		time.Sleep(30 * time.Second)
		wantToken(t, tk, "a")
		synctest.Wait()
		wantToken(t, tk, "d")
	})
}

// Concurrent callers wait for the same token, each no longer than its context allows.
func TestTokensTogether(t *testing.T) {
	withTokens(t, func(t *testing.T, i *issuer, tk *tokens) {
		hang := make(chan struct{})
		i.hang.Store(&hang)
		start := time.Now()
		var waiting sync.WaitGroup
		for range 10 {
			waiting.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := tk.get(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%v", err)
				}
			})
		}
		waiting.Wait()
		if d := time.Since(start); d != time.Second || i.requests.Load() != 1 {
			t.Fatalf("%v, %d requests", d, i.requests.Load())
		}
		_, err := tk.get(t.Context())
		if d := time.Since(start); d != tokenTimeout || !errors.Is(noToken(err), objstore.ErrTransient) {
			t.Fatalf("after %v: %v", d, err)
		}
		i.hang.Store(nil)
		wantToken(t, tk, "b")
	})
}

// A token that is in flight when the current one is invalidated is discarded, and the credential
// chain is recreated.
func TestTokensForgotten(t *testing.T) {
	withTokens(t, func(t *testing.T, i *issuer, tk *tokens) {
		late := make(chan struct{})
		i.hang.Store(&late)
		go tk.get(t.Context())
		synctest.Wait()
		tk.forget()
		i.hang.Store(nil)
		wantToken(t, tk, "b")
		close(late)
		synctest.Wait()
		wantToken(t, tk, "b")
		tk.cache.Close()
		if _, err := tk.get(t.Context()); !errors.Is(err, transport.ErrTokensClosed) || i.made.Load() != 2 || i.claimed.Load() != 1 {
			t.Fatalf("after the end: %v, %d chains, %d claims", err, i.made.Load(), i.claimed.Load())
		}
	})
}

// A failure to get a token is transient if the network or a deadline is the cause, and ErrAuth
// otherwise.
func TestNoToken(t *testing.T) {
	for _, c := range []struct {
		err  error
		want error
	}{
		{context.DeadlineExceeded, objstore.ErrTransient},
		{&net.OpError{Op: "dial", Err: errors.New("refused")}, objstore.ErrTransient},
		{errors.New("no credential"), objstore.ErrAuth},
	} {
		if err := noToken(c.err); !errors.Is(err, c.want) {
			t.Errorf("%v became %v", c.err, err)
		}
	}
}
