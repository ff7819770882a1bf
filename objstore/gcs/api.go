package gcs

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/tierfs/tierfs/objstore/gcs/form"
	"github.com/tierfs/tierfs/objstore/wire"
)

// escape encodes a name, including its slashes, as one segment of a URL path.
func escape(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

// bucketURL returns the bucket's URL in the JSON API.
func (s *Store) bucketURL() string { return s.cfg.Endpoint + "/storage/v1/b/" + escape(s.cfg.Bucket) }

func (s *Store) objectURL(key string) string { return s.bucketURL() + "/o/" + escape(key) }

// request builds an authorized request. body may be nil.
func (s *Store) request(ctx context.Context, method, url string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "tierfs")
	return req, s.creds.authorize(req)
}

// getResource fetches a JSON resource and decodes it into v, a pointer to a type of package form.
func (s *Store) getResource(ctx context.Context, c *http.Client, url string, v any) error {
	req, err := s.request(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	return roundTrip(c, req, func(b []byte) error { return form.Parse(b, v) })
}

// roundTrip sends a request and passes the response body, which is never object data, to parse.
func roundTrip(c *http.Client, req *http.Request, parse func([]byte) error) error {
	_, b, err := wire.Document(c, req)
	if err != nil {
		return err
	}
	if err := parse(b); err != nil {
		return wire.UnexpectedResponse{Err: err}
	}
	return nil
}
