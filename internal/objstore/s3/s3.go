// Package s3 is the backend for Amazon S3 and S3-compatible stores.
//
// The package uses aws-sdk-go-v2 only for the protocol and for credentials, not for retries,
// checksums, transfers or connection pooling. Every call makes a single attempt, except for one
// immediate retry after a clock skew error or a renewal of credentials. Calls stream their data,
// and time out only when a connection hangs.
//
// An object is uploaded in a single PUT with an exact Content-Length, an unsigned payload and the
// header x-amz-checksum-crc64nvme, so the store can reject a corrupted upload. The length alone is
// not enough: versitygw accepts a request whose connection ended early, and only the checksum stops
// it. Stores that reject or ignore the header receive Content-MD5 instead, and the CRC as metadata.
// Metadata is sent in x-amz-meta-* headers. The package stores nothing on the local disk.
//
// objstore.CheckKey rejects keys that stores could confuse. Stores that keep objects in a file
// system, such as versitygw, cannot store a key that is the directory of another key.
package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// Store is an objstore.Store backed by a bucket. All methods are safe for concurrent use.
type Store struct {
	cfg   location.S3
	where string     // endpoint for messages
	put   *s3.Client // Put, Delete, List: the response may take 60 s
	get   *s3.Client // GetRange, Head: the response must begin within 5 s
	pools []*http.Transport
	creds *transport.Renewable
	stall time.Duration // a body fails after this long without a byte

	origins       *strings.Replacer       // corrects the settings that a hint names
	ignored       []string                // warnings about the SDK's variables
	regionGuessed bool                    // a custom endpoint has no region in the settings
	looksUpRegion bool                    // the bucket is in Amazon S3, and nothing names its region
	dialect       atomic.Pointer[dialect] // the protocol variant that the store accepts
	singleDeletes atomic.Bool             // the store rejected DeleteObjects
	unordered     atomic.Bool             // listings need a directoryWalk
}

var _ objstore.Service = (*Store)(nil)

// New returns the store for cfg. It validates the settings and sends no request; with
// credentials_source auto or a role, it reads the SDK's files and environment. Close releases idle
// connections.
func New(ctx context.Context, cfg location.S3) (*Store, error) {
	if err := check(&cfg); err != nil {
		return nil, err
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.CredentialsTimeout == 0 {
		cfg.CredentialsTimeout = credentialsTimeout
	}
	given := cfg
	guessed := cfg.Region == "" && cfg.Endpoint != ""
	if guessed {
		cfg.Region = regionOfEndpoint()
	}
	putPool, err := transport.Transport(connections(&cfg), stall.MaxUploadGap)
	if err != nil {
		return nil, err
	}
	getPool := putPool.Clone() // shares what the dialer knows about the store's addresses
	getPool.ResponseHeaderTimeout = 5 * time.Second
	base, creds, err := awsConfig(ctx, cfg, getPool)
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, pools: []*http.Transport{putPool, getPool}, creds: creds, stall: transport.StallTimeout}
	s.dialect.Store(&dialect{})
	s.put = s3.NewFromConfig(base, func(o *s3.Options) { s.options(o, putPool) })
	s.get = s3.NewFromConfig(base, func(o *s3.Options) { s.options(o, getPool) })
	endpoint := aws.ToString(s.get.Options().BaseEndpoint) // may come from the environment
	s.regionGuessed = guessed || (base.Region == "" && endpoint != "")
	s.looksUpRegion = base.Region == "" && endpoint == ""
	s.where = cmp.Or(cfg.Endpoint, human.Redact(endpoint), "AWS region "+base.Region)
	if s.looksUpRegion {
		s.where = "Amazon S3"
	}
	s.origins = origins(given, base, endpoint)

	// An ignored variable is a likely cause of any error, and a probe that fails has no warnings.
	s.ignored = ignoredVariables(cfg, endpoint)
	if s.ignored != nil {
		s.where += " (" + strings.Join(s.ignored, "; ") + ")"
	}
	return s, nil
}

// check rejects settings that cannot work.
func check(c *location.S3) error {
	if c.Bucket == "" {
		return errors.New("store.s3.bucket is not set")
	}
	if wrong := c.Check(); wrong != nil {
		return wrong
	}
	return nil
}

// connections returns the connection options. AWS_CA_BUNDLE applies if no setting names a CA file.
func connections(c *location.S3) transport.Options {
	o := transport.Options{IdleTimeout: c.IdleTimeout, CAFile: c.CAFile, Proxy: c.Proxy}
	if o.CAFile == "" {
		o.CAFile = os.Getenv("AWS_CA_BUNDLE")
		o.CASetting = "AWS_CA_BUNDLE"
	}
	return o
}

// options configures the SDK: a single attempt, and no checksums of its own.
func (s *Store) options(o *s3.Options, pool *http.Transport) {
	setEndpoint(o, s.cfg)
	o.Region = cmp.Or(o.Region, defaultRegion) // until the dialect has one
	o.HTTPClient = transport.Client(pool)
	o.Retryer = aws.NopRetryer{}
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.DisableLogOutputChecksumValidationSkipped = true
	o.Logger = logging.Nop{}
	o.AppID = "tierfs"
	o.APIOptions = append(o.APIOptions, leaveEncodingUnsigned)
}

// leaveEncodingUnsigned removes Accept-Encoding before the request is signed, because Google's
// front end changes that header. The transport never requests compression.
func leaveEncodingUnsigned(stack *middleware.Stack) error {
	return beforeSigning(stack, "tierfsEncoding", func(h http.Header) { h.Del("Accept-Encoding") })
}

// onlyMD5 removes the checksum that the SDK adds to Content-MD5, because several stores reject it.
func onlyMD5(stack *middleware.Stack) error {
	return beforeSigning(stack, "tierfsOnlyMD5", func(h http.Header) {
		for name := range h {
			if strings.HasPrefix(name, "X-Amz-Checksum-") || name == "X-Amz-Sdk-Checksum-Algorithm" {
				h.Del(name)
			}
		}
	})
}

func beforeSigning(stack *middleware.Stack, name string, change func(http.Header)) error {
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc(name,
		func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
			if r, ok := in.Request.(*smithyhttp.Request); ok {
				change(r.Header)
			}
			return next.HandleFinalize(ctx, in)
		}), "Signing", middleware.Before)
}

// String describes the store for users, without secrets.
func (s *Store) String() string { return fmt.Sprintf("s3: bucket %s at %s", s.cfg.Bucket, s.where) }

// Close closes idle connections. Calls in flight continue.
func (s *Store) Close() error {
	if c, ok := s.get.Options().Credentials.(*chain); ok {
		c.renewal.Close()
	}
	for _, p := range s.pools {
		p.CloseIdleConnections()
	}
	return nil
}
