package gcs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"

	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

const userAgent = "tierfs"

// newService returns Google's client for a pool of connections. The client neither searches for
// credentials nor retries.
func newService(ctx context.Context, endpoint string, pool *http.Transport) (*storage.Service, error) {
	service, err := storage.NewService(ctx,
		option.WithEndpoint(endpoint+"/storage/v1/"),
		option.WithHTTPClient(&http.Client{Transport: apiClient{transport.Client(pool)}}),
		option.WithLogger(slog.New(slog.DiscardHandler)), // the default logger would log tokens
	)
	if err != nil {
		return nil, fmt.Errorf("create the Cloud Storage client: %w", oneLineError{err})
	}

	service.UserAgent = userAgent
	return service, nil
}

// apiClient sends the requests of Google's client. It checks each document first, because the
// client would take an error with status 200 for an empty listing or a successful deletion.
type apiClient struct{ client *http.Client }

func (t apiClient) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Query().Get("alt") == "media" { // object data is streamed
		return transport.Send(t.client, req)
	}

	resp, document, err := transport.Document(t.client, req)
	if err != nil {
		return nil, err
	}

	check := wire.CheckKind
	if req.Method == http.MethodDelete {
		check = wire.CheckNothing
	}
	if err := check(document); err != nil {
		return nil, transport.UnexpectedResponse{Err: err}
	}

	resp.Body = io.NopCloser(bytes.NewReader(document))
	return resp, nil
}

// resourceCall is a request of Google's client for a resource of type R.
type resourceCall[R any] interface {
	Header() http.Header
	Do(...googleapi.CallOption) (*R, error)
}

// getResource authorizes and sends a call that has the context ctx. The transport cannot authorize
// it: once ctx has ended, the client discards the error that blames the token server.
func getResource[R any](ctx context.Context, creds *credentials, call resourceCall[R]) (*R, error) {
	if err := creds.authorize(ctx, call.Header()); err != nil {
		return nil, err
	}

	resource, err := call.Do()
	_, fromTransport := errors.AsType[*url.Error](err)
	if err == nil || fromTransport || ctx.Err() != nil {
		return resource, err
	}
	return nil, undecodable(err)
}

// undecodable returns the error for a resource with a malformed field.
func undecodable(err error) error {
	const problem = "store.gcs.endpoint: the response is not from Cloud Storage"
	return transport.UnexpectedResponse{Err: fmt.Errorf("%w: %s: %w", objstore.ErrConfig, problem, oneLineError{err})}
}

// value returns a field of a resource, or its zero value if the service omitted it.
func value[T any](field *T) (v T) {
	if field != nil {
		v = *field
	}
	return v
}
