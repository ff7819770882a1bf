// Package azure is the backend for Azure Blob Storage.
//
// It speaks the service's REST API itself: the few requests that tierfs needs. Only
// finding an identity is left to the official SDK. Every call is one try (apart from
// one immediate repetition when the store says that the clock is off, or when
// credentials had to be renewed), times out only where a connection hangs, and
// streams.
//
// # Objects
//
// An object is one block blob, put by one Put Blob with an exact Content-Length,
// straight from the segment's file: no block lists, so nothing is left uncommitted,
// and If-None-Match: * guards the whole. The service takes 5,000 MiB that way; what
// is larger is ErrTooLarge.
//
// The header x-ms-content-crc64 has the checksum of all of the body, and the service
// refuses bytes that do not match it. Its CRC-64 is CRC-64/NVME (polynomial
// 0xad93d23594c93659, reflected 0x9a6c9329ac4bc9b5), the same as in objstore.Body;
// only the order of the bytes in the header is the opposite of S3's: little-endian.
// The service does not keep it, so it also goes into the blob's metadata, which are
// stored in the same step (see package form).
//
// The service keeps no key with a backslash and none with a component that ends in a
// dot: it stores them under another. Such keys are refused with ErrInvalid.
//
// # Listings
//
// The marker of a page is opaque, so objstore.Store.List asks with startFrom, which
// names the first key to list. What it repeats is left out; an older service that
// does not know startFrom is read from the beginning, which is right and slow.
//
// An account with a hierarchical namespace lists directory by directory, so "/" sorts
// lowest. List restores the byte order with a few more requests per page.
package azure

import (
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/location"
	"github.com/tierfs/tierfs/objstore/wire"
)

// Config says which container and how to reach it.
type Config = location.Azure

// Store is an objstore.Store in a container. All methods may be called in parallel.
type Store struct {
	cfg    Config
	where  string       // URL of the account
	put    *http.Client // Put, Delete, List: the answer may take 30 s
	get    *http.Client // GetRange, Head: the answer must begin within 5 s
	pools  []*http.Transport
	key    []byte  // of the account
	tokens *tokens // nil with an account key
	creds  *wire.Renewable
	clock  clock
	stall  time.Duration // no byte of a body for so long ends it

	versioned atomic.Bool // a Put made a version
	// What listings have shown about the account's namespace. hierarchical takes precedence,
	// because an account can be upgraded.
	flat, hierarchical atomic.Bool
}

var _ objstore.Store = (*Store)(nil)
var _ objstore.Inspector = (*Store)(nil)

// New returns the store for cfg. It checks the settings and contacts nobody. Close
// releases what it holds.
func New(cfg Config) (*Store, error) {
	if err := check(&cfg); err != nil {
		return nil, err
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	connections := wire.Options{IdleTimeout: cfg.IdleTimeout, CAFile: cfg.CAFile, Proxy: cfg.Proxy}
	putPool, err := wire.Transport(connections, 30*time.Second)
	if err != nil {
		return nil, err
	}
	getPool, err := wire.Transport(connections, 5*time.Second)
	if err != nil {
		return nil, err
	}
	s := &Store{
		cfg: cfg, where: strings.TrimSuffix(cfg.Endpoint, "/"), pools: []*http.Transport{putPool, getPool},
		put: wire.Client(putPool), get: wire.Client(getPool), creds: &wire.Renewable{}, stall: wire.StallTimeout,
	}
	if s.where == "" {
		s.where = fmt.Sprintf("https://%s.blob.core.windows.net", cfg.Account)
	}
	if s.key, err = base64.StdEncoding.DecodeString(cfg.AccountKey); err != nil {
		return nil, errors.New("store.azure.account_key is not valid base64")
	}
	if cfg.AccountKey == "" {
		tokenPool, err := wire.Transport(connections, tokenTimeout)
		if err != nil {
			return nil, err
		}
		s.pools = append(s.pools, tokenPool)
		if s.tokens, err = newTokens(defaultChain(tokenPool), cfg.Log); err != nil {
			return nil, err
		}
		s.creds.Invalidate = s.tokens.forget
	}
	return s, nil
}

var (
	accounts   = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	containers = regexp.MustCompile(`^[a-z0-9](-?[a-z0-9]){2,62}$`)
)

// check refuses settings that cannot work.
func check(c *Config) error {
	switch {
	case c.Account == "":
		return fmt.Errorf("store.azure.account is not set")
	case !accounts.MatchString(c.Account):
		return fmt.Errorf("store.azure.account: %q must be 3 to 24 lowercase letters and digits", c.Account)
	case c.Container == "":
		return fmt.Errorf("store.azure.container is not set")
	case !containers.MatchString(c.Container) || len(c.Container) > 63:
		return fmt.Errorf("store.azure.container: %q must be 3 to 63 lowercase letters, digits and single dashes", c.Container)
	}
	if c.AccountKey == "" && strings.HasPrefix(strings.ToLower(c.Endpoint), "http:") {
		return fmt.Errorf("store.azure.endpoint must be https unless store.azure.account_key is set: the token would be sent unencrypted")
	}
	if wrong := c.Check(); wrong != nil {
		return wrong
	}
	return nil
}

// String says which store it is, for people; without secrets.
func (s *Store) String() string {
	return fmt.Sprintf("azure: container %s of account %s at %s", s.cfg.Container, s.cfg.Account, s.where)
}

// Close closes idle connections, and ends and awaits a renewal of credentials. Calls
// under way go on.
func (s *Store) Close() error {
	if s.tokens != nil {
		s.tokens.close()
	}
	for _, p := range s.pools {
		p.CloseIdleConnections()
	}
	return nil
}
