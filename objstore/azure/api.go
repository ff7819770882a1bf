package azure

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/objstore/azure/form"
	"github.com/tierfs/tierfs/objstore/wire"
)

// apiVersion is the oldest API version with every feature that tierfs uses; the newest of these is
// startFrom in listings. A server rejects all requests with a version that it does not know.
const apiVersion = "2023-11-03"

func (s *Store) containerURL() string { return s.endpointURL + "/" + s.cfg.Container }

func (s *Store) objectURL(key string) string { return s.containerURL() + "/" + url.PathEscape(key) }

// request builds an unauthorized request; the sender calls authorize. body may be nil.
func request(ctx context.Context, method, url string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "tierfs")
	req.Header.Set("x-ms-version", apiVersion)
	return req, nil
}

// authorize sets the request's date, and adds either a bearer token or a signature over the
// request.
func (s *Store) authorize(req *http.Request) error {
	req.Header.Set("x-ms-date", s.clock.now().UTC().Format(http.TimeFormat))
	if s.tokens == nil {
		form.Sign(req, s.cfg.Account, s.key)
		return nil
	}
	token, err := s.tokens.get(req.Context())
	if err != nil {
		return tokenError{err}
	}
	req.Header.Set("Authorization", "Bearer "+token)
	return nil
}

// roundTrip sends a request and returns the response with its whole body, which is never object
// data. A success status other than status means that the server is not Azure.
func (s *Store) roundTrip(c *http.Client, req *http.Request, status int) (*http.Response, []byte, error) {
	if err := s.authorize(req); err != nil {
		return nil, nil, err
	}
	resp, body, err := wire.Document(c, req)
	if err == nil && resp.StatusCode != status {
		err = errForeign
	}
	return resp, body, err
}

// query is roundTrip for a GET or a HEAD.
func (s *Store) query(ctx context.Context, c *http.Client, method, url string) (*http.Response, []byte, error) {
	req, err := request(ctx, method, url, nil)
	if err != nil {
		return nil, nil, err
	}
	return s.roundTrip(c, req, http.StatusOK)
}

// clock estimates the store's time.
type clock struct{ ahead atomic.Int64 } // offset from the local clock, in ns

func (c *clock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// learn sets the clock from a response's Date header.
func (c *clock) learn(h http.Header) {
	if t, err := http.ParseTime(h.Get("Date")); err == nil {
		c.ahead.Store(int64(time.Until(t)))
	}
}
