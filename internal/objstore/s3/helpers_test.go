package s3_test

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func body(seed byte, n int) objstore.Body { return objstore.BytesBody(bytes.Repeat([]byte{seed}, n)) }

func read(t *testing.T, s objstore.Store, key string, off, n int64) ([]byte, error) {
	t.Helper()
	r, err := s.GetRange(t.Context(), key, off, n)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// checkLine is storetest.Line with the secrets of these tests.
func checkLine(t *testing.T, err error, want ...string) {
	t.Helper()
	storetest.Line(t, err, []string{s3test.SecretKey, "wrong-secret"}, want...)
}
