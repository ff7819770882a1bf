package s3_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// vault simulates a credential service that issues access keys, and a store that accepts the newest
// key.
type vault struct {
	refusal  http.HandlerFunc                 // the response to an outdated key
	override atomic.Pointer[http.HandlerFunc] // replaces the credential service's handler
	overlap  int                              // number of older keys that remain valid
	expires  time.Duration                    // the advertised lifetime of a key; if set, each key is new

	mu       sync.Mutex // guards the fields below
	issued   int        // keys
	requests int        // requests for a key
	refused  int        // requests
	objects  map[string][]byte
}

// rotate makes a new key the valid one.
func (v *vault) rotate() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.issued++
	return v.key()
}

func (v *vault) key() string { return fmt.Sprintf("KEY%04d", v.issued) }

// respond writes a response of the credential service. form is a format string for key, secret, token
// and expiry.
func (v *vault) respond(w io.Writer, format string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.requests++
	if v.expires > 0 {
		v.issued++
	}
	life := v.expires
	if life == 0 {
		life = time.Hour
	}
	fmt.Fprintf(w, format, v.key(), "very-secret", "session", time.Now().Add(life).UTC().Format("2006-01-02T15:04:05.000Z"))
}

// ServeHTTP is a store of objects in memory.
func (v *vault) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	var n int
	_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=KEY")
	if _, err := fmt.Sscanf(key, "%d/", &n); err != nil || n > v.issued || n < v.issued-v.overlap {
		v.refused++
		v.refusal(w, r)
		return
	}
	w.Header().Set("ETag", `"1"`)
	if r.Method == http.MethodPut {
		v.objects[r.URL.Path] = body
		return
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(v.objects[r.URL.Path]))
}

// metadata points the SDK at a machine's metadata service, version 2.
func (v *vault) metadata(t *testing.T) func() {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /latest/api/token", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", r.Header.Get("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"))
		fmt.Fprint(w, "metadata-token")
	})
	mux.HandleFunc("GET /latest/meta-data/iam/security-credentials/", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("X-Aws-Ec2-Metadata-Token") != "metadata-token":
			w.WriteHeader(http.StatusUnauthorized)
		case v.override.Load() != nil:
			(*v.override.Load())(w, r)
		case strings.HasSuffix(r.URL.Path, "/the-role"):
			v.respond(w, `{"Code":"Success","Type":"AWS-HMAC","AccessKeyId":%q,"SecretAccessKey":%q,"Token":%q,"Expiration":%q}`)
		default:
			fmt.Fprint(w, "the-role")
		}
	})
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "")
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", srv.URL)
	return func() { v.rotate() }
}

// webIdentity points the SDK at a service that accepts a token from a file. The token changes with
// each key. The previous token is valid too, because the SDK may have read it before the file
// changed.
func (v *vault) webIdentity(t *testing.T) func() {
	file := filepath.Join(t.TempDir(), "token")
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if override := v.override.Load(); override != nil {
			(*override)(w, r)
			return
		}
		var n int
		v.mu.Lock()
		issued := v.issued
		v.mu.Unlock()
		if _, err := fmt.Sscanf(r.FormValue("WebIdentityToken"), "token for KEY%d", &n); err != nil || n < issued-1 || r.FormValue("Action") != "AssumeRoleWithWebIdentity" {
			errorHandler(403, "AccessDenied")(w, r)
			return
		}
		v.respond(w, "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>"+
			"<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>")
	}))
	t.Cleanup(srv.Close)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", file)
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/the-role")
	t.Setenv("AWS_ENDPOINT_URL_STS", srv.URL)
	rotate := func() { replace(t, file, "token for "+v.rotate()) }
	rotate()
	return rotate
}

// profile points the SDK at a file with keys.
func (v *vault) profile(t *testing.T) func() {
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_PROFILE", "broker")
	rotate := func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.issued++
		v.requests++ // it is read once
		replace(t, file, "[broker]\naws_access_key_id = "+v.key()+"\naws_secret_access_key = very-secret\n")
	}
	rotate()
	return rotate
}

// replace changes a file in one step.
func replace(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file+"~", []byte(content), 0o600); err != nil {
		t.Error(err)
	}
	if err := os.Rename(file+"~", file); err != nil {
		t.Error(err)
	}
}

// bareEnvironment removes all other sources of credentials for the SDK.
func bareEnvironment(t *testing.T) {
	for _, k := range []string{
		"AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
		"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT",
	} {
		t.Setenv(k, "")
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
}

// Keys are rotated during concurrent reads and uploads, and the store rejects old keys immediately.
// No call fails, and calls that are rejected together cause one renewal.
func TestRotation(t *testing.T) {
	for name, c := range map[string]struct {
		from    func(*vault, *testing.T) func()
		refusal http.HandlerFunc
	}{
		"metadata":     {(*vault).metadata, errorHandler(400, "ExpiredToken")},
		"web_identity": {(*vault).webIdentity, errorHandler(403, "InvalidAccessKeyId")},
		"profile":      {(*vault).profile, errorHandler(403, "InvalidAccessKeyId")},
	} {
		t.Run(name, func(t *testing.T) {
			bareEnvironment(t)
			v := &vault{refusal: c.refusal, objects: map[string][]byte{}}
			rotate := c.from(v, t)
			load := startLoad(t, v)
			const rotations = 4
			for range rotations {
				load.await(t, 3)
				rotate()
			}
			load.await(t, 3)
			load.stop()
			v.mu.Lock()
			defer v.mu.Unlock()
			t.Logf("%d calls, %d refused", load.calls, v.refused)
			if v.refused < rotations || v.requests != rotations+1 {
				t.Errorf("%d requests were refused in %d rotations, and keys requested %d times", v.refused, rotations, v.requests)
			}
		})
	}
}

// AWS accepts expired instance keys during an outage of the metadata service.
func TestInstanceKeysOutlastTheMetadataService(t *testing.T) {
	bareEnvironment(t)
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	v := &vault{refusal: errorHandler(400, "ExpiredToken"), expires: time.Nanosecond, objects: map[string][]byte{}}
	v.metadata(t)
	srv := httptest.NewServer(v)
	t.Cleanup(srv.Close)
	s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL})
	wantErr(t, putOne(t, s), nil)

	outage := http.HandlerFunc(http.NotFound)
	v.override.Store(&outage)
	for range 3 {
		wantErr(t, putOne(t, s), nil)
	}
}

// Expiring keys are renewed in time.
func TestExpiry(t *testing.T) {
	bareEnvironment(t)
	v := &vault{refusal: errorHandler(400, "ExpiredToken"), overlap: 1, expires: time.Second, objects: map[string][]byte{}}
	v.metadata(t)
	load := startLoad(t, v)
	issued := func() int { v.mu.Lock(); defer v.mu.Unlock(); return v.issued }
	for issued() < 5 {
		load.await(t, 1)
	}
	load.stop()
	t.Logf("%d calls, %d refused", load.calls, v.refused)
}

// An unreachable credential service is a transient error, and a rejection by the service is
// permanent.
func TestNoKeys(t *testing.T) {
	for name, c := range map[string]struct {
		unavailable http.HandlerFunc
		want        error
	}{
		"says_503": {errorHandler(503, "ServiceUnavailable"), objstore.ErrTransient},
		"reset":    {func(w http.ResponseWriter, _ *http.Request) { proxytest.Reset(w) }, objstore.ErrTransient},
		"refuses":  {errorHandler(403, "AccessDenied"), objstore.ErrAuth},
	} {
		t.Run(name, func(t *testing.T) {
			bareEnvironment(t)
			t.Setenv("AWS_MAX_ATTEMPTS", "1")
			v := &vault{refusal: errorHandler(400, "ExpiredToken"), objects: map[string][]byte{}}
			rotate := v.webIdentity(t)
			srv := httptest.NewServer(v)
			defer srv.Close()
			s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL})
			s.SetRenewPause(time.Nanosecond)
			put := func() error { return storetest.ErrOf(s.Put(t.Context(), "k", body(1, 10), objstore.PutOptions{})) }
			wantErr(t, put(), nil)
			rotate()
			v.override.Store(&c.unavailable)
			err := put()
			wantErr(t, err, c.want)
			checkLine(t, err)
			v.override.Store(nil)
			wantErr(t, put(), nil)
		})
	}
}

// A hanging request for credentials times out, and the next request succeeds.
func TestKeysHang(t *testing.T) {
	bareEnvironment(t)
	v := &vault{refusal: errorHandler(400, "ExpiredToken"), objects: map[string][]byte{}}
	v.webIdentity(t)
	release := make(chan struct{})
	defer close(release)
	var hangs http.HandlerFunc = func(http.ResponseWriter, *http.Request) {
		v.override.Store(nil)
		<-release
	}
	v.override.Store(&hangs)
	srv := httptest.NewServer(v)
	defer srv.Close()
	cfg := location.S3{Bucket: "b", Endpoint: srv.URL, CredentialsTimeout: time.Second}
	s := open(t, cfg)
	// CredentialsTimeout must end the hanging request.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := s.Put(ctx, "k", body(1, 10), objstore.PutOptions{})
	for err != nil && ctx.Err() == nil { // the SDK may have given up
		_, err = s.Put(ctx, "k", body(1, 10), objstore.PutOptions{})
	}
	wantErr(t, err, nil)
}

// load is a group of workers that read and upload continuously.
type load struct {
	done  chan int // a worker's number, after each call
	quit  chan struct{}
	work  sync.WaitGroup
	calls int
}

const workers = 6

func startLoad(t *testing.T, v *vault) *load {
	t.Helper()
	srv := httptest.NewServer(v)
	t.Cleanup(srv.Close)
	s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL})
	s.SetRenewPause(time.Millisecond)
	if _, err := s.Put(t.Context(), "read", body(7, 10_000), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	l := &load{done: make(chan int), quit: make(chan struct{})}
	for w := range workers {
		call := func() error {
			return storetest.ErrOf(s.Put(t.Context(), fmt.Sprint(w), body(1, 10_000), objstore.PutOptions{}))
		}
		if w%2 == 0 {
			call = func() error {
				got, err := read(t, s, "read", 100, 5000)
				if err == nil && !bytes.Equal(got, bytes.Repeat([]byte{7}, 5000)) {
					err = fmt.Errorf("%d other bytes", len(got))
				}
				return err
			}
		}
		l.work.Go(func() { l.repeat(t, w, call) })
	}
	return l
}

func (l *load) repeat(t *testing.T, w int, call func() error) {
	for {
		if err := call(); err != nil {
			t.Errorf("worker %d: %v", w, err)
		}
		select {
		case l.done <- w:
		case <-l.quit:
			return
		}
	}
}

// await waits until each worker has completed n more calls. All but the first of these calls
// started after await did.
func (l *load) await(t *testing.T, n int) {
	t.Helper()
	var made [workers]int
	late := time.After(wait.Timeout())
	for missing := workers; missing > 0; {
		select {
		case w := <-l.done:
			l.calls++
			made[w]++
			if made[w] == n {
				missing--
			}
		case <-late:
			t.Fatalf("calls hang: %v", made)
		}
	}
}

func (l *load) stop() {
	close(l.quit)
	l.work.Wait()
}
