package azure

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/service"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// apiVersion is the oldest API version with every feature that tierfs uses; the newest of these is
// startFrom in listings. It replaces the SDK's version, which is always the latest, because a
// server rejects all requests with a version that it does not know.
const apiVersion = "2023-11-03"

// expectContinue is the body size from which a request waits for 100 Continue, so that a rejection
// arrives as a response and not as a broken connection.
const expectContinue = 1 << 20

// newClients creates the SDK's clients. It sends no request.
func (s *Store) newClients(putPool, getPool *http.Transport) error {
	put, err := s.newClient(documentTransport{transport.Client(putPool)})
	if err != nil {
		return err
	}
	get, err := s.newClient(rangeTransport{transport.Client(getPool)})
	if err != nil {
		return err
	}
	s.account, err = s.newClient(documentTransport{transport.Client(getPool)})
	if err != nil {
		return err
	}

	s.put = put.NewContainerClient(s.cfg.Container)
	s.get = get.NewContainerClient(s.cfg.Container)
	s.head = s.account.NewContainerClient(s.cfg.Container)
	return nil
}

// newClient returns a client that sends each request once, through transport.
func (s *Store) newClient(transport policy.Transporter) (*service.Client, error) {
	options := &service.ClientOptions{}
	options.Transport = transport
	options.Retry.MaxRetries = -1 // 0 would select the SDK's default
	options.PerCallPolicies = []policy.Policy{commonHeaders{s}}
	options.Telemetry.ApplicationID = "tierfs"
	options.ExpectContinueBehavior.Mode = service.ExpectContinueModeOn
	options.ExpectContinueBehavior.ContentLengthThreshold = expectContinue

	if s.cfg.AccountKey == "" { // commonHeaders adds the token
		return service.NewClientWithNoCredential(s.endpointURL+"/", options)
	}

	key, err := service.NewSharedKeyCredential(s.cfg.Account, s.cfg.AccountKey)
	if err != nil {
		return nil, errors.New("store.azure.account_key is not valid base64")
	}
	return service.NewClientWithSharedKeyCredential(s.endpointURL+"/", key, options)
}

// commonHeaders is the policy that sets a request's API version, date and bearer token. It runs
// before the SDK signs the request.
type commonHeaders struct{ store *Store }

func (c commonHeaders) Do(req *policy.Request) (*http.Response, error) {
	// The SDK keeps these names in lower case, so Header.Set would add a second header.
	header := map[string][]string(req.Raw().Header)
	header["x-ms-version"] = []string{apiVersion}
	header["x-ms-date"] = []string{c.store.clock.now().UTC().Format(http.TimeFormat)}

	if c.store.tokens != nil {
		token, err := c.store.tokens.get(req.Raw().Context())
		if err != nil {
			return nil, sendError{tokenError{err}}
		}
		header["Authorization"] = []string{"Bearer " + token}
	}
	return req.Next()
}

// sendError marks a request that got no successful response. Any other error of the SDK means that
// it could not decode such a response.
type sendError struct{ error }

func (e sendError) Unwrap() error { return e.error }

// documentTransport sends the requests whose response is not object data. It reads the response
// itself, because the SDK would read it without a size limit.
type documentTransport struct{ client *http.Client }

func (t documentTransport) Do(req *http.Request) (*http.Response, error) {
	req.GetBody = nil // net/http must not resend a body, because wire watches only the first

	resp, document, err := transport.Document(t.client, req)
	if err != nil {
		return nil, sendError{err}
	}

	resp.Body = io.NopCloser(bytes.NewReader(document))
	return resp, nil
}

// rangeTransport sends ranged GETs, and leaves the response's body unread.
type rangeTransport struct{ client *http.Client }

func (t rangeTransport) Do(req *http.Request) (*http.Response, error) {
	resp, err := transport.Send(t.client, req)
	if err != nil {
		return nil, sendError{err}
	}

	// The SDK would accept the whole object in place of the range.
	if resp.StatusCode != http.StatusPartialContent {
		resp.Body.Close()
		err := fmt.Errorf("%w: a ranged GET returned %d, not 206", objstore.ErrUnsupported, resp.StatusCode)
		return nil, sendError{transport.UnexpectedResponse{Err: err}}
	}
	return resp, nil
}

// value returns a field of one of the SDK's responses, or its zero value if the service omitted it.
func value[T any](field *T) (v T) {
	if field != nil {
		v = *field
	}
	return v
}

// optional returns a parameter of one of the SDK's requests, which is omitted if it is empty.
func optional[T ~string](parameter T) *T {
	if parameter == "" {
		return nil
	}
	return &parameter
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
