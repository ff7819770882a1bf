// Package gcs is the backend for Google Cloud Storage.
//
// Google's generated JSON client makes all requests but the upload, over the transport of package
// wire, and cloud.google.com/go/auth supplies the credentials. Every call makes a single attempt,
// except for one immediate retry after a renewal of credentials. Calls stream their data, and time
// out only when a connection hangs.
//
// The client adds 3.2 MB to the stripped binary with the build tag grpcnotrace, which the releases
// use, and 18.1 MB without it. It imports gRPC, whose debug pages execute templates, and those make
// the linker keep the unused methods of all packages.
//
// The package builds the upload request itself, because the client streams without a
// Content-Length, and ends the multipart body properly even if the source fails. Only the checksum
// would then keep half an object out of the bucket. TestUploadOfGoogleClient shows both, and that
// the two requests otherwise agree.
//
// An object is uploaded in a single request with an exact length and the CRC-32C of its bytes, so
// the store rejects a corrupted or truncated upload. The store does not support CRC-64/NVME. Unless
// the Body has a CRC-32C, Put therefore reads the body once before sending it, to verify the CRC-64
// and compute the CRC-32C. Both checksums are stored in the object's metadata under "tierfs-crc",
// as 16 and 8 hexadecimal digits. Head trusts them only if the store's own CRC-32C matches.
//
// The store returns "not found" for both buckets and objects. A key counts as missing only if the
// response names it, or if a listing (which is strongly consistent) lacks it.
//
// The package stores nothing on the local disk.
package gcs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

const defaultEndpoint = "https://storage.googleapis.com"

// Store is an objstore.Store backed by a bucket. All methods are safe for concurrent use.
type Store struct {
	cfg   location.GCS
	where string           // endpoint for messages
	put   *http.Client     // Put: the response may take 60 s
	list  *storage.Service // List, Delete: shares the connections of put
	get   *storage.Service // GetRange, Head, Inspect: the response must begin within 5 s
	pools []*http.Transport
	creds *credentials
	stall time.Duration // a body fails after this long without a byte
}

var _ objstore.Service = (*Store)(nil)

// New returns the store for cfg. It validates the settings, reads the credentials file if one is
// configured, and sends no request. Close releases idle connections.
func New(ctx context.Context, cfg location.GCS) (*Store, error) {
	if cfg.Endpoint == "" {
		cfg.Endpoint = defaultEndpoint
	}
	if err := check(&cfg); err != nil {
		return nil, err
	}
	conns := transport.Options{IdleTimeout: cfg.IdleTimeout, CAFile: cfg.CAFile, Proxy: cfg.Proxy}
	putPool, err := transport.Transport(conns, stall.MaxUploadGap)
	if err != nil {
		return nil, err
	}
	getPool := putPool.Clone() // shares what the dialer knows about the store's addresses
	getPool.ResponseHeaderTimeout = 5 * time.Second
	tokenPool, err := transport.Transport(conns, tokenTimeout)
	if err != nil {
		return nil, err
	}
	creds, err := findCredentials(cfg, tokenPool)
	if err != nil {
		return nil, err
	}

	list, err := newService(ctx, cfg.Endpoint, putPool)
	if err != nil {
		return nil, err
	}
	get, err := newService(ctx, cfg.Endpoint, getPool)
	if err != nil {
		return nil, err
	}

	return &Store{
		cfg: cfg, where: strings.TrimPrefix(cfg.Endpoint, "https://"), creds: creds, stall: transport.StallTimeout,
		put: transport.Client(putPool), list: list, get: get, pools: []*http.Transport{putPool, getPool, tokenPool},
	}, nil
}

// check rejects settings that cannot work.
func check(c *location.GCS) error {
	if c.Bucket == "" {
		return errors.New("store.gcs.bucket is not set")
	}
	if wrong := c.Check(); wrong != nil {
		return wrong
	}
	u, err := url.Parse(c.Endpoint)
	if err != nil || strings.Trim(u.Path, "/") != "" {
		return errors.New("store.gcs.endpoint must have no path")
	}

	// String escapes the zone of an IPv6 address. Google's client panics on a malformed URL.
	c.Endpoint = (&url.URL{Scheme: u.Scheme, Host: u.Host}).String()
	return nil
}

// anonymous reports whether no credentials are sent.
func anonymous(c *location.GCS) bool { return strings.HasPrefix(c.Endpoint, "http://") }

// String describes the store for users, without secrets.
func (s *Store) String() string { return fmt.Sprintf("gcs: bucket %s at %s", s.cfg.Bucket, s.where) }

// Close closes idle connections. Calls in flight continue.
func (s *Store) Close() error {
	for _, p := range s.pools {
		p.CloseIdleConnections()
	}
	return nil
}
