package kafkaclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	tokenTimeout     = 10 * time.Second // of a request to the token endpoint
	maxTokenResponse = 1 << 20          // bytes
)

// tokenRequest has everything that determines which token the endpoint issues, encoded as it is
// sent. The package golang.org/x/oauth2 cannot send it, because it encodes every value, which Kafka
// does not by default.
type tokenRequest struct {
	url, id, secret, form string
}

// tokenResponse has the fields of a success and of a failure (RFC 6749, section 5).
type tokenResponse struct {
	Token     string      `json:"access_token"`
	ExpiresIn json.Number `json:"expires_in"` // seconds; some providers send a string
	Error     string      `json:"error"`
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
	expires time.Time
}

// get returns a token, which it renews in the last fifth of its lifetime. If that fails, the token
// stays in use, and the next renewal is due after half of its remaining time.
func (c *tokenCache) get(ctx context.Context, r tokenRequest, endpoint *dialer) (string, error) {
	// The timeout includes the wait for the lock, so that the delays of a hung endpoint do not add up.
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	c.requesting.Lock()
	defer c.requesting.Unlock()
	now := time.Now().Round(0) // the monotonic clock stops while the machine is suspended
	last := c.last.Load()
	cached := last != nil && last.request == r
	if cached && now.Before(last.renewAt) {
		return last.value, nil
	}

	response, err := r.send(ctx, endpoint)
	if err != nil && cached && time.Now().Before(last.expires) {
		kept := *last
		kept.renewAt = last.expires.Add(-time.Until(last.expires) / 2)
		c.last.CompareAndSwap(last, &kept) // a broker may have rejected it meanwhile
		return last.value, nil
	}
	if err != nil {
		return "", err
	}
	seconds, _ := response.ExpiresIn.Float64() // without a lifetime, the token is used once
	lifetime := time.Duration(min(seconds, math.MaxInt32)) * time.Second
	c.last.Store(&cachedToken{r, response.Token, now.Add(lifetime / 5 * 4), now.Add(lifetime)})
	return response.Token, nil
}

// OnBrokerConnect implements [kgo.HookBrokerConnect]. It discards the token if a broker has rejected
// it, for example because its signing key has been withdrawn.
func (c *tokenCache) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		c.last.Store(nil)
	}
}

// send requests a token. Its errors leave out the URL and the text of the response, which may
// contain a secret.
func (r tokenRequest) send(ctx context.Context, endpoint *dialer) (*tokenResponse, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url, strings.NewReader(r.form))
	if err != nil {
		return nil, errors.New("the URL of the token endpoint is invalid")
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.SetBasicAuth(r.id, r.secret)
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: endpoint.tlsConfig(req.URL.Hostname()), DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // also cancels a dial that has outlived its request
	response, err := exchange(transport, req)
	if err != nil {
		// The cause is not wrapped, because callers would take it for a failure of the broker.
		return nil, fmt.Errorf("cannot get an OAuth token from %s: %v", req.URL.Host, err)
	}
	return response, nil
}

// exchange sends one request. It follows no redirect, which could send the secret to another server.
func exchange(transport *http.Transport, req *http.Request) (*tokenResponse, error) {
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxTokenResponse))
	if err != nil {
		return nil, err
	}
	var response tokenResponse
	err = json.Unmarshal(body, &response)
	switch {
	case resp.StatusCode/100 != 2 || response.Error != "":
		code := ""
		standard := []string{"invalid_request", "invalid_client", "invalid_grant", "invalid_scope", "unauthorized_client", "unsupported_grant_type", "access_denied"}
		if slices.Contains(standard, response.Error) {
			code = " (" + response.Error + ")"
		}
		return nil, fmt.Errorf("HTTP status %d%s; check the URL, the client id, the client secret and the scope", resp.StatusCode, code)
	case err != nil || response.Token == "":
		return nil, errors.New("the response is not valid JSON with an access_token; check the URL")
	}
	return &response, nil
}
