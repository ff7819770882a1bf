package kafkaconn

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// tokenTimeout limits a request to the token endpoint.
const tokenTimeout = 10 * time.Second

// tokenRequest has everything that determines which token the endpoint issues.
type tokenRequest struct {
	url, id, secret string
	scope, audience string
	grant           string // replaces "client_credentials" unless it is empty
	unencoded       bool   // the id, the secret and the scope are sent without URL encoding
}

// tokenCache keeps the last OAuth token. It renews the token on demand, so it has no goroutine.
type tokenCache struct {
	requesting sync.Mutex // makes concurrent connections share one request
	last       atomic.Pointer[cachedToken]
}

type cachedToken struct {
	request tokenRequest
	value   string
	renewAt time.Time
}

// get returns a token that has at least a fifth of its lifetime left.
func (c *tokenCache) get(ctx context.Context, r tokenRequest, endpoint *dialer) (string, error) {
	// The timeout includes the wait for the lock, so that the delays of a hung endpoint do not add up.
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	c.requesting.Lock()
	defer c.requesting.Unlock()
	now := time.Now().Round(0) // the monotonic clock stops while the machine is suspended
	if last := c.last.Load(); last != nil && last.request == r && now.Before(last.renewAt) {
		return last.value, nil
	}
	token, err := r.send(ctx, endpoint)
	if err != nil {
		return "", err
	}
	if !token.Expiry.IsZero() {
		c.last.Store(&cachedToken{r, token.AccessToken, now.Add(token.Expiry.Sub(now) / 5 * 4)})
	}
	return token.AccessToken, nil
}

// OnBrokerConnect implements [kgo.HookBrokerConnect]. It discards the token if a broker has rejected
// it, for example because its signing key has been withdrawn.
func (c *tokenCache) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		c.last.Store(nil)
	}
}

// send requests a token.
func (r tokenRequest) send(ctx context.Context, endpoint *dialer) (*oauth2.Token, error) {
	u, err := url.Parse(r.url)
	if err != nil {
		return nil, errors.New("the URL of the token endpoint is invalid")
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: endpoint.tlsConfig(u.Hostname()), DisableKeepAlives: true}
	client := &http.Client{
		Transport: tokenTransport{r, transport},
		// A redirect would send the secret to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	defer transport.CloseIdleConnections() // also cancels a dial that has outlived its request
	c := clientcredentials.Config{TokenURL: r.url, ClientID: r.id, ClientSecret: r.secret, EndpointParams: r.form(), AuthStyle: oauth2.AuthStyleInHeader}
	token, err := c.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
	if err != nil {
		// The cause is not wrapped, because callers would take it for a failure of the broker.
		return nil, fmt.Errorf("cannot get an OAuth token from %s: %s", u.Host, describeTokenError(err))
	}
	return token, nil
}

// form returns the parameters of the request.
func (r tokenRequest) form() url.Values {
	form := url.Values{}
	for name, value := range map[string]string{"scope": r.scope, "audience": r.audience, "grant_type": r.grant} {
		if value != "" {
			form.Set(name, value)
		}
	}
	// Kafka appends the scope to the body as it is, so "a%20b" are two scopes, and "a&audience=b"
	// adds a parameter.
	if raw, err := url.ParseQuery("scope=" + r.scope); err == nil && r.unencoded && r.scope != "" {
		return raw
	}
	return form
}

// tokenTransport makes the OAuth library send and accept what a Java client does.
type tokenTransport struct {
	request tokenRequest
	next    http.RoundTripper
}

func (t tokenTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Accept", "application/json")
	if t.request.unencoded {
		req.SetBasicAuth(t.request.id, t.request.secret)
	}
	resp, err := t.next.RoundTrip(req)
	if err == nil {
		resp.Header.Set("Content-Type", "application/json") // the library would parse text/plain as a form
	}
	return resp, err
}

// describeTokenError leaves out the URL and the text of the response, which may contain a secret.
func describeTokenError(err error) string {
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return failure.Err.Error()
	}
	refusal, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return err.Error()
	}
	text := fmt.Sprintf("HTTP status %d", refusal.Response.StatusCode)
	standard := []string{"invalid_request", "invalid_client", "invalid_grant", "invalid_scope", "unauthorized_client", "unsupported_grant_type", "access_denied"}
	if slices.Contains(standard, refusal.ErrorCode) {
		text += " (" + refusal.ErrorCode + ")"
	}
	return text + "; check the URL, the client id, the client secret and the scope"
}
