package gcs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"cloud.google.com/go/auth"
	sdk "cloud.google.com/go/auth/credentials"
	"cloud.google.com/go/compute/metadata"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"golang.org/x/sync/singleflight"
)

// searching describes the source of credentials that have not been found yet.
const searching = "credential discovery"

// tokenTimeout bounds the search for credentials and the fetch of a token.
const tokenTimeout = 10 * time.Second

// credentials authorizes requests. The SDK caches the token, and fetches a new token in the
// background a few minutes before the old token expires. All methods are safe for concurrent use.
type credentials struct {
	find    func() (*auth.Credentials, error) // nil for anonymous access
	origin  string                            // see originOf
	machine *metadataServer                   // the source of last resort
	// invalidation repeats the search, which rereads a changed file
	renewable transport.Renewable

	flight singleflight.Group // deduplicates fetch calls, by generation

	mu    sync.Mutex        // guards the fields below
	found *auth.Credentials // nil until the credentials are found
}

// findCredentials sets up the search for credentials, which sends its requests through pool. A
// configured credentials file must exist and be valid now. Any other search is deferred to the
// first request, because it may use the network.
func findCredentials(cfg location.GCS, pool *http.Transport) (*credentials, error) {
	if anonymous(&cfg) {
		return &credentials{origin: originOf(cfg)}, nil
	}
	pool.Proxy = transport.BypassLocalServices(pool.Proxy)
	opts := &sdk.DetectOptions{
		Scopes: []string{"https://www.googleapis.com/auth/devstorage.full_control", "https://www.googleapis.com/auth/cloud-platform"},
		Client: &http.Client{Transport: pool, Timeout: tokenTimeout},
		Logger: slog.New(slog.DiscardHandler), // the SDK's default logger would log tokens
	}
	c := &credentials{origin: originOf(cfg), machine: newMetadataServer(opts.Scopes)}
	c.find = func() (*auth.Credentials, error) { return c.detect(*opts, cfg.CredentialsFile) }
	c.renewable.Invalidate = c.forget
	if cfg.CredentialsFile != "" {
		found, err := c.find()
		if err != nil {
			return nil, fmt.Errorf("store.gcs.credentials_file: %w", oneLineError{err})
		}
		c.found = found
	}
	return c, nil
}

// detect searches for credentials in the same places as the SDK. It reads a file itself, because the
// SDK accepts neither UTF-16 nor a byte-order mark.
func (c *credentials) detect(opts sdk.DetectOptions, file string) (*auth.Credentials, error) {
	file = cmp.Or(file, os.Getenv(fileVariable))
	if file == "" {
		file = gcloudFile()
	}
	if file == "" {
		return c.machine.credentials()
	}

	content, err := human.ReadFile(file, human.MaxSettings)
	if err != nil {
		return nil, err
	}
	if content == "" { // the SDK would search elsewhere
		return nil, fmt.Errorf("%s is empty", file)
	}
	//lint:ignore SA1019 the warning is about untrusted files, and the operator supplies this one
	opts.CredentialsJSON = []byte(content)
	return sdk.DetectDefault(&opts)
}

// gcloudFile returns the path of the credentials that gcloud has saved, or "" if none are readable.
func gcloudFile() string {
	home := os.Getenv("HOME")
	if current, err := user.Current(); err == nil {
		home = cmp.Or(home, current.HomeDir) // a system service has no HOME
	}

	file := filepath.Join(home, ".config", "gcloud", "application_default_credentials.json")
	if _, err := os.ReadFile(file); err != nil {
		return ""
	}
	return file
}

const (
	fileSetting  = "store.gcs.credentials_file"
	fileVariable = "GOOGLE_APPLICATION_CREDENTIALS"
)

// originOf names where the credentials come from, for errors.
func originOf(cfg location.GCS) string {
	switch {
	case cfg.CredentialsFile != "":
		return fileSetting
	case anonymous(&cfg):
		return "an http endpoint gets no credentials; use https and " + fileSetting
	case os.Getenv(fileVariable) != "":
		return fileVariable
	}
	return "Application Default Credentials, because neither " + fileSetting + " nor " + fileVariable + " is set"
}

// oneLineError formats an error on a single line.
type oneLineError struct{ error }

func (e oneLineError) Error() string { return transport.OneLine(e.error.Error()) }
func (e oneLineError) Unwrap() error { return e.error }

// grant contains the header values that authorize a request.
type grant struct{ authorization, quotaProject string }

// authorize adds the authorization headers, or fails with a credentialsError. It returns when the
// request's context ends; a search or fetch in flight continues for other requests.
func (c *credentials) authorize(ctx context.Context, header http.Header) error {
	if c.find == nil {
		return nil
	}
	select {
	case res := <-c.flight.DoChan(strconv.Itoa(c.renewable.Generation()), c.fetch):
		if res.Err != nil {
			return res.Err
		}
		g := res.Val.(grant)
		header.Set("Authorization", g.authorization)
		if g.quotaProject != "" {
			header.Set("X-Goog-User-Project", g.quotaProject)
		}
		return nil
	case <-ctx.Done():
		return credentialsError{context.Cause(ctx), c.source(), c.origin}
	}
}

// source describes the source of the credentials.
func (c *credentials) source() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.found == nil {
		return searching
	}
	return typeOf(c.found)
}

func (c *credentials) fetch() (any, error) {
	c.mu.Lock()
	found := c.found
	c.mu.Unlock()
	if found == nil {
		var err error
		if found, err = c.find(); err != nil {
			return nil, credentialsError{err, searching, c.origin}
		}
		c.mu.Lock()
		c.found = found
		c.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(context.Background(), tokenTimeout)
	defer cancel()
	token, err := found.Token(ctx)
	if err != nil {
		return nil, credentialsError{err, typeOf(found), c.origin}
	}
	kind := token.Type
	if kind == "" {
		kind = "Bearer"
	}
	project, err := found.QuotaProjectID(ctx)
	if err != nil {
		return nil, credentialsError{err, typeOf(found), c.origin}
	}
	return grant{kind + " " + token.Value, project}, nil
}

// typeOf returns the type of the credentials, as their file names it.
func typeOf(found *auth.Credentials) string {
	var file struct {
		Type string `json:"type"`
	}
	if err := json.Unmarshal(found.JSON(), &file); err != nil || file.Type == "" {
		return "the metadata server"
	}
	return transport.OneLine(file.Type)
}

// forget discards the credentials and their token.
func (c *credentials) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found = nil
}

// credentialsError reports that no token is available for a request.
type credentialsError struct {
	error
	from   string // the kind of credentials
	origin string // see originOf
}

func (e credentialsError) Unwrap() error { return e.error }

// Source implements transport.NoCredentials.
func (e credentialsError) Source() string { return e.from }

// Classify implements transport.NoCredentials. It distinguishes missing or rejected credentials from an
// unreachable token server. The message includes only the error code and description from the
// server's response, because the rest may echo the request. The SDK's own message is omitted too,
// because it repeats the output of an external token program.
func (e credentialsError) Classify() error {
	hint := "credentials (" + e.origin + ")"
	if status, detail := e.response(); status != 0 {
		kind := objstore.ErrAuth
		if status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout {
			kind = objstore.ErrTransient
		}
		return fmt.Errorf("%w: %s, %s: the token server returned %s", kind, hint, e.from, strings.TrimSpace(fmt.Sprint(status, " ", detail)))
	}
	if _, ok := errors.AsType[*url.Error](e.error); ok || errors.Is(e.error, context.DeadlineExceeded) {
		return transport.Endpoint{Setting: hint, Where: "the token server"}.Failure(e.error)
	}
	text := e.from
	if cause := transport.Cause(e.error); cause != "" {
		text += ": " + cause
	}
	return fmt.Errorf("%w: no %s: %s; for details, run gcloud auth application-default print-access-token as the same user",
		objstore.ErrAuth, hint, text)
}

// statusInText matches the HTTP status in the SDK's error message, which for most token servers is
// the only place that has the status.
var statusInText = regexp.MustCompile(`status code (\d{3}): `)

// response returns the status of a token server's error response (0 if there was no response) and
// the part of the response that is safe to show.
func (e credentialsError) response() (status int, detail string) {
	if refused, ok := errors.AsType[*metadata.Error](e.error); ok {
		return refused.Code, ""
	}

	refused, ok := errors.AsType[*auth.Error](e.error)
	if !ok || refused.Response == nil {
		if found := statusInText.FindStringSubmatch(e.Error()); found != nil {
			status, _ = strconv.Atoi(found[1]) // three digits
		}
		return status, ""
	}
	var body struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
	}
	_ = json.Unmarshal(refused.Body, &body) // on failure there is nothing to show
	return refused.Response.StatusCode, transport.OneLine(body.Code + " " + body.Description)
}
