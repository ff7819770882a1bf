package storeconn

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/metrics"
)

// TestRenewedCertificate checks that the store becomes reachable again when the CA file changes,
// and that the old client stays in use if the new file is invalid or wrong.
func TestRenewedCertificate(t *testing.T) {
	server := httptest.NewUnstartedServer(s3test.StartMemory(t, s3test.Kind{}))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	replaceFile(t, file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: otherAuthority(t)}))
	c := config.Default()
	c.Store.Backend, c.Store.CAFile = "s3", file
	c.Store.S3.Bucket, c.Store.S3.Endpoint, c.Store.S3.Region, c.Store.S3.AccessKey, c.Store.S3.SecretKey = s3test.Bucket, server.URL, "r", "key", "secret"
	bare, _, err := Open(t.Context(), c, NoVolume, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	logged := make(logLines, 1)
	a := newConn(bare, c, metrics.New(nil), slog.New(slog.NewTextHandler(logged, nil)))
	a.files = fileVersions(c)
	t.Cleanup(func() { must(t, a.Close()) })
	reached := func(want bool) {
		t.Helper()
		if _, err := a.bare.Head(t.Context(), "k"); errors.Is(err, objstore.ErrNotFound) != want {
			t.Errorf("reached: %v, want %v", err, want)
		}
	}
	reached(false)
	ctx, cancel := context.WithCancel(t.Context())
	var watch sync.WaitGroup
	watch.Go(func() { a.watchFiles(ctx, func() *config.Config { return c }, new(sync.Mutex), time.Millisecond) })
	defer watch.Wait()
	defer cancel()
	for _, step := range []struct {
		cert    []byte
		says    string
		reached bool
	}{
		{server.Certificate().Raw, "reloaded a changed file", true},
		{nil, "cannot be used", true},
		{otherAuthority(t), "cannot be used", true},
	} {
		replaceFile(t, file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: step.cert}))
		if line := <-logged; !strings.Contains(line, step.says) {
			t.Errorf("got %s", line)
		}
		reached(step.reached)
	}
}

// TestRenewedUploads checks that uploads are still verified, with one request each, after the store
// is reopened. That includes a service that ignores the first checksum type that the client tries.
func TestRenewedUploads(t *testing.T) {
	for name, lazy := range map[string]bool{"opened at the start": false, "opened when needed": true} {
		t.Run(name, func(t *testing.T) {
			service := s3test.StartMemory(t, s3test.Kind{IgnoresChecksums: true})
			c := config.Default()
			c.Store.Backend = "s3"
			c.Store.S3.Bucket, c.Store.S3.Endpoint, c.Store.S3.AccessKey, c.Store.S3.SecretKey = s3test.Bucket, service.URL, "key", "secret"
			log := slog.New(slog.DiscardHandler)
			open := func(ctx context.Context) (objstore.Store, error) {
				s, _, err := Open(ctx, c, NoVolume, log)
				return s, err
			}
			var bare objstore.Store = newLazyStore(open)
			if !lazy {
				var err error
				bare, err = open(t.Context())
				must(t, err)
			}
			a := newConn(bare, c, metrics.New(nil), log)
			t.Cleanup(func() { must(t, a.Close()) })
			must(t, a.probe(t.Context()))
			must(t, a.Renew(t.Context(), c))
			service.Requests()
			body := objstore.BytesBody([]byte("a segment"))
			damaged := body
			damaged.CRC64NVME ^= 1
			put := func(body objstore.Body) error {
				return objstore.PutVerified(t.Context(), a.bare, "k", body, objstore.PutOptions{}, a.Features(), false)
			}
			if err := put(damaged); !errors.Is(err, objstore.ErrChecksum) {
				t.Errorf("a damaged body: %v", err)
			}
			must(t, put(body))
			if got := service.Requests(); !slices.Equal(got, []string{"PUT /k"}) {
				t.Errorf("two uploads, of which one is refused at once, take the requests %q", got)
			}
		})
	}
}

// TestRenewedRole checks that a reload adds, changes and removes the role, and that the old role
// stays in use if STS refuses the new one.
func TestRenewedRole(t *testing.T) {
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		role := path.Base(r.FormValue("RoleArn"))
		if role == "refused" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>%s</AccessKeyId>"+
			"<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>"+
			"</Credentials></AssumeRoleResult></AssumeRoleResponse>", role)
	}))
	defer sts.Close()
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false")
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))

	var authorization atomic.Value
	service := s3test.StartMemory(t, s3test.Kind{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		authorization.Store(r.Header.Get("Authorization"))
		service.ServeHTTP(w, r)
	}))
	defer server.Close()

	c := config.Default()
	c.Store.Backend = "s3"
	c.Store.S3.Bucket, c.Store.S3.Endpoint, c.Store.S3.AccessKey, c.Store.S3.SecretKey = s3test.Bucket, server.URL, "own", "secret"
	a, err := Connect(t.Context(), c, Volume{Root: NoVolume}, metrics.New(nil), slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(func() { must(t, a.Close()) })

	const roles = "arn:aws:iam::123456789012:role/"
	for _, step := range []struct {
		arn, key string
		err      error
	}{
		{roles + "first", "first", nil},
		{roles + "second", "second", nil},
		{roles + "refused", "second", ErrCredentialsRejected},
		{"", "own", nil},
	} {
		c.Store.S3.RoleARN = step.arn
		err := a.Renew(t.Context(), c)
		if !errors.Is(err, step.err) {
			t.Errorf("role %q: got %v, want %v", step.arn, err, step.err)
		}

		must(t, storetest.ErrOf(a.Uploads.Put(t.Context(), "k", objstore.BytesBody(nil), objstore.PutOptions{})))
		if got := authorization.Load().(string); !strings.Contains(got, "Credential="+step.key+"/") {
			t.Errorf("role %q: the upload has the authorization %q", step.arn, got)
		}
	}
}

// logLines receives each line of a log.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func replaceFile(t *testing.T, name string, content []byte) {
	t.Helper()
	must(t, os.WriteFile(name+"~", content, 0o600))
	must(t, os.Rename(name+"~", name))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// otherAuthority returns a CA certificate that has signed no server certificate.
func otherAuthority(t *testing.T) []byte {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	return cert
}
