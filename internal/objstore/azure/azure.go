// Package azure is the backend for Azure Blob Storage.
//
// Microsoft's SDK, azblob, builds and signs the requests and decodes the successful responses. It
// runs over the transport of package transport, with its retries off. Every call makes a single attempt,
// except for one immediate retry after a clock skew error or a renewal of credentials. Calls stream
// their data, and time out only when a connection hangs.
//
// Two parts do not use azblob. Package wire decodes error responses, because the SDK extracts only
// their code, and its message repeats the whole response, which can contain a signature. The type
// tokens caches azidentity's tokens, because the SDK's cache makes requests outlast their contexts.
//
// # Objects
//
// An object is a block blob that a single Put Blob with an exact Content-Length uploads directly
// from the segment's file. There are no block lists, so no uncommitted blocks are left behind, and
// If-None-Match: * guards the whole upload. Put Blob accepts 5,000 MiB; a larger object results in
// ErrTooLarge.
//
// The header x-ms-content-crc64 carries the checksum of the whole body, and the service rejects a
// body that does not match. The algorithm is CRC-64/NVME (polynomial 0xad93d23594c93659, reflected
// 0x9a6c9329ac4bc9b5), as in objstore.Body, but the header is little-endian, unlike S3's. The
// service does not store the checksum, so the same request also writes it to the blob's metadata
// (see package wire).
//
// The service silently changes a key that contains a backslash or has a component that ends in a
// dot. Such keys are rejected with ErrInvalid.
//
// # Listings
//
// The service's continuation marker is opaque, so List uses startFrom, which names the first key to
// list, and drops the keys that the caller has already seen. An older service that ignores
// startFrom is listed from the beginning, which is correct but slow.
//
// An account with a hierarchical namespace lists directory by directory, so "/" sorts lowest. List
// restores the byte order with a few more requests per page.
package azure

import (
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/service"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// Store is an objstore.Store backed by a container. All methods are safe for concurrent use.
type Store struct {
	cfg         location.Azure
	endpointURL string            // URL of the account
	put         *container.Client // Put, Delete, List: the response may take 60 s
	get         *container.Client // GetRange: the response must begin within 5 s
	head        *container.Client // Head, Inspect: shares the connections of get
	account     *service.Client   // the parent of head
	pools       []*http.Transport
	tokens      *tokens // nil with an account key
	creds       *transport.Renewable
	clock       clock
	stall       time.Duration // a body fails after this long without a byte

	versioned atomic.Bool // set once a Put has created a version
	// flat and hierarchical record what listings have shown about the account's namespace.
	// hierarchical takes precedence, because an account can be upgraded.
	flat, hierarchical atomic.Bool
}

var _ objstore.Service = (*Store)(nil)

// New returns the store for cfg. It validates the settings and sends no request. Close releases the
// store's resources.
func New(cfg location.Azure) (*Store, error) {
	if err := check(&cfg); err != nil {
		return nil, err
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	connections := transport.Options{IdleTimeout: cfg.IdleTimeout, CAFile: cfg.CAFile, Proxy: cfg.Proxy}
	putPool, err := transport.Transport(connections, stall.MaxUploadGap)
	if err != nil {
		return nil, err
	}
	getPool := putPool.Clone() // shares what the dialer knows about the store's addresses
	getPool.ResponseHeaderTimeout = 5 * time.Second
	s := &Store{
		cfg: cfg, endpointURL: strings.TrimSuffix(cfg.Endpoint, "/"), pools: []*http.Transport{putPool, getPool},
		creds: &transport.Renewable{}, stall: transport.StallTimeout,
	}
	if s.endpointURL == "" {
		s.endpointURL = fmt.Sprintf("https://%s.blob.core.windows.net", cfg.Account)
	}
	if err := s.newClients(putPool, getPool); err != nil {
		return nil, err
	}
	if cfg.AccountKey == "" {
		tokenPool, err := transport.Transport(connections, tokenTimeout)
		if err != nil {
			return nil, err
		}
		s.pools = append(s.pools, tokenPool)
		s.tokens, err = newTokens(defaultChain(tokenPool), cfg.Log)
		if err != nil {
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

// check rejects settings that cannot work.
func check(c *location.Azure) error {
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

// String describes the store for users, without secrets.
func (s *Store) String() string {
	return fmt.Sprintf("azure: container %s of account %s at %s", s.cfg.Container, s.cfg.Account, s.endpointURL)
}

// Close closes idle connections, cancels any renewal of credentials and waits for it to end. Calls
// in flight continue.
func (s *Store) Close() error {
	if s.tokens != nil {
		s.tokens.cache.Close()
	}
	for _, p := range s.pools {
		p.CloseIdleConnections()
	}
	return nil
}
