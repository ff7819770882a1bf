//go:build nightly

package s3_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// TestFaults tests the generic HTTP faults and S3's error responses.
func TestFaults(t *testing.T) {
	srv := s3test.Start(t)
	cfg := config(srv, srv.Bucket(t))
	probed := open(t, cfg) // after a successful upload, errors are not attributed to missing features
	if _, err := probed.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	subject := proxytest.Subject{Server: srv.Endpoint, Put: "PUT", Head: "HEAD", Head503: objstore.ErrThrottled, Says: errorHandler, Open: func(t testing.TB, origin string) objstore.Store {
		cfg := cfg
		cfg.Endpoint = origin
		s := open(t, cfg)
		s.LearnFrom(probed)
		return s
	}}
	code := subject.Refusal
	archived := code(403, "InvalidObjectState", objstore.ErrArchived, "unsupported", "get")
	archived.Words = "restore the object"
	subject.CheckFaults(t, archived,
		code(503, "SlowDown", objstore.ErrThrottled, "retry", "put get"),
		code(503, "ServiceUnavailable", objstore.ErrTransient, "retry", "put get"),
		proxytest.Row{Name: "503_ServiceUnavailable_Slow_Down", Do: proxytest.FromHandler(slowDown), Want: objstore.ErrThrottled, Class: "retry", Ops: "put get list delete"},
		code(500, "InternalError", objstore.ErrTransient, "retry", "put get"),
		code(400, "RequestTimeout", objstore.ErrTransient, "retry", "put get"),
		code(404, "", objstore.ErrTransient, "retry", ""),
		code(404, "NoSuchBucket", objstore.ErrConfig, "fail", "put get list delete"),
		code(403, "AccessDenied", objstore.ErrAuth, "auth", "put"),
		code(429, "ServiceUnavailable", objstore.ErrThrottled, "retry", "put get list delete"),
		code(501, "NotImplemented", objstore.ErrUnsupported, "unsupported", "put_if_absent get"),
		code(400, "EntityTooLarge", objstore.ErrTooLarge, "fail", "put put_if_absent"),
		code(400, "BadDigest", objstore.ErrChecksum, "fail", "put put_if_absent"),
		proxytest.Row{Name: "no_etag", Do: proxytest.FromHandler(proxytest.Respond(200, "", 0, nil)), Want: objstore.ErrTransient, Class: "retry", Ops: "put put_if_absent"},
	)
	subject.CheckConditionalPut(t, errorHandler(412, "PreconditionFailed"))
}
