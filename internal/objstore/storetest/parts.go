package storetest

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Line checks that an error is a single line that contains all of want and none of secrets.
func Line(t testing.TB, err error, secrets []string, want ...string) {
	t.Helper()
	if err == nil {
		t.Fatal("no error")
	}
	line := err.Error()
	if strings.ContainsAny(line, "\n\r") {
		t.Errorf("more than a line: %q", line)
	}
	for _, w := range want {
		if !strings.Contains(line, w) {
			t.Errorf("%q does not say %q", line, w)
		}
	}
	for _, secret := range secrets {
		if strings.Contains(line, secret) {
			t.Errorf("a secret in %q", line)
		}
	}
}

// Memory uploads and downloads a file of the given size that contains zeros, and checks that this
// allocates no more than most bytes, including garbage. The store's server runs in the same
// process, so it must allocate little, discard uploads and serve zeros.
func Memory(t *testing.T, s objstore.Store, size int64, most uint64) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	b, err := objstore.NewBody(f, size)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Put(t.Context(), "k", b, objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	r, err := s.GetRange(t.Context(), "k", 0, size)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if sum, err := objstore.Checksum(r, size); err != nil || sum != b.CRC64NVME {
		t.Fatalf("%x, %v", sum, err)
	}
	runtime.ReadMemStats(&after)
	used := after.TotalAlloc - before.TotalAlloc
	t.Logf("%d KiB allocated", used>>10)
	if used > most {
		t.Fatalf("%d bytes allocated for %d", used, size)
	}
}

// Outage checks that calls fail with ErrTransient while the server is down, and succeed after it
// has restarted.
func Outage(t *testing.T, s objstore.Store, stop, restart func() error) {
	t.Helper()
	body := objstore.BytesBody([]byte("0123456789"))
	if _, err := s.Put(t.Context(), "k", body, objstore.PutOptions{IfAbsent: true}); err != nil {
		t.Fatal(err)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Head(t.Context(), "k"); !errors.Is(err, objstore.ErrTransient) {
		t.Fatalf("head: %v", err)
	}
	_, err := s.Put(t.Context(), "l", body, objstore.PutOptions{IfAbsent: true})
	if !errors.Is(err, objstore.ErrTransient) {
		t.Fatalf("put: %v", err)
	}
	if err := restart(); err != nil {
		t.Fatal(err)
	}
	retrying := objstore.WithRetry(s, objstore.RetryOptions{Base: time.Millisecond})
	if _, err := retrying.Head(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
}
