package azure_test

import (
	"bytes"
	"context"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// operations are one call of each kind.
func operations() []func(context.Context, objstore.Store) error {
	return []func(context.Context, objstore.Store) error{
		func(ctx context.Context, s objstore.Store) error {
			return storetest.ErrOf(s.Put(ctx, "new", body(1, 1000), absent))
		},
		func(ctx context.Context, s objstore.Store) error { _, err := s.Head(ctx, "k"); return err },
		func(ctx context.Context, s objstore.Store) error { _, err := s.GetRange(ctx, "k", 10, 10); return err },
		func(ctx context.Context, s objstore.Store) error {
			_, err := s.List(ctx, "", "", objstore.ListOptions{})
			return err
		},
		func(ctx context.Context, s objstore.Store) error { return s.Delete(ctx, "gone") },
	}
}

// faults tests the generic HTTP faults and Azure's error responses.
func faults(t *testing.T, srv *azuretest.Server) {
	cfg := config(srv, srv.Container(t))
	subject := proxytest.Subject{Server: srv.Origin, Put: "PUT", Head: "HEAD", Says: errorHandler, Open: func(t testing.TB, origin string) objstore.Store {
		cfg := cfg
		cfg.Endpoint = origin + "/" + azuretest.Account
		return open(t, cfg)
	}}
	code := subject.Refusal
	archived, onItsWay := code(409, "BlobArchived", objstore.ErrArchived, "unsupported", "put get"), code(409, "BlobBeingRehydrated", objstore.ErrArchived, "unsupported", "get")
	archived.Words, onItsWay.Words = "rehydrate the object", "being rehydrated"
	subject.CheckFaults(t, archived, onItsWay,
		code(500, "InternalError", objstore.ErrTransient, "retry", "put get"),
		code(500, "OperationTimedOut", objstore.ErrTransient, "retry", "put get"),
		code(503, "ServerBusy", objstore.ErrThrottled, "retry", "put get"),
		code(404, "", objstore.ErrTransient, "retry", ""),
		code(404, "ResourceNotFound", objstore.ErrTransient, "retry", ""),
		code(404, "ContainerNotFound", objstore.ErrConfig, "fail", ""),
		code(400, "InvalidHeaderValue", nil, "fail", "put get"),
		code(401, "NoAuthenticationInformation", objstore.ErrAuth, "auth", "put get"),
		code(403, "AuthorizationPermissionMismatch", objstore.ErrAuth, "auth", "put get"),
		code(403, "Unheard", objstore.ErrAuth, "auth", "put get"),
		code(405, "UnsupportedHttpVerb", objstore.ErrUnsupported, "unsupported", "put get"),
		code(412, "", objstore.ErrTransient, "retry", "put_if_absent"),
		code(412, "ConditionNotMet", objstore.ErrTransient, "retry", "put_if_absent"),
		code(409, "BlobImmutableDueToPolicy", nil, "fail", "put put_if_absent delete"),
		code(400, "Crc64Mismatch", objstore.ErrChecksum, "fail", "put put_if_absent"),
		code(400, "ConditionHeadersNotSupported", objstore.ErrUnsupported, "unsupported", "put_if_absent"),
		code(413, "RequestBodyTooLarge", objstore.ErrTooLarge, "fail", "put put_if_absent"),
	)
	subject.CheckConditionalPut(t, errorHandler(409, "BlobAlreadyExists"))
}

// authOnce checks that a call with a rejected key is not retried, and that the next call tries the
// key again.
func authOnce(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	p.SetFault(proxytest.Once("PUT", errorHandler(403, "AuthenticationFailed")))
	wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", body(1, 10), absent)), objstore.ErrAuth)
	if n := p.Count("PUT"); n != 1 {
		t.Errorf("%d PUTs", n)
	}
	mustPut(t, s, "k", body(1, 10))
}

// tooLarge checks that the client's size limit is enforced without a request.
func tooLarge(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	_, err := s.Put(t.Context(), "k", objstore.Body{R: bytes.NewReader(nil), Size: 5000<<20 + 1}, objstore.PutOptions{})
	wantErr(t, err, objstore.ErrTooLarge)
	if n := p.Count("PUT"); n != 0 {
		t.Errorf("%d PUTs", n)
	}
}
