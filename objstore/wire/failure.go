package wire

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

// ErrRefused: the store refused a request in words that are none of objstore's errors.
var ErrRefused = errors.New("the store refused the request")

// Endpoint is where requests go.
type Endpoint struct {
	Setting string // that names it, such as store.s3.endpoint
	Where   string // for people, without secrets
}

// CheckURL says what is wrong with the endpoint's URL; nil for "".
func CheckURL(setting, raw string) error {
	if raw == "" {
		return nil
	}
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("%s is not a URL of the form https://host:port", setting)
	}
	if u.User != nil || u.RawQuery != "" {
		return fmt.Errorf("%s must not contain credentials or a query", setting)
	}
	return nil
}

// Call names a call in an error: what it does, and the key if it has one.
func Call(op, key string) string {
	if key == "" {
		return op
	}
	return op + " " + key
}

// Ended is the error of a call whose context ended before an answer came.
func (e Endpoint) Ended(ctx context.Context) error {
	return fmt.Errorf("no response from %s, %s: %w", e.Setting, e.Where, context.Cause(ctx))
}

// NoCredentials is the error of a request that was not made, because there were no credentials for it.
type NoCredentials interface {
	error
	Source() string  // what was to give them, for people
	Classify() error // with one of objstore's kinds, in one line without secrets
}

// Failed gives the error of a call one of objstore's kinds, in one line without secrets: the text of an SDK, or of a
// client, is not kept. said classifies what the provider said; it returns nil when err is no answer.
func (e Endpoint) Failed(ctx context.Context, op, key string, err error, said func(error) error) error {
	if err == nil {
		return nil
	}
	missing, noCredentials := errors.AsType[NoCredentials](err)
	wrong, wrongAnswer := errors.AsType[WrongAnswer](err)
	switch {
	case noCredentials && ctx.Err() != nil:
		err = fmt.Errorf("no response from the credentials provider (%s): %w", missing.Source(), context.Cause(ctx))
	case noCredentials:
		err = missing.Classify()
	case ctx.Err() != nil:
		err = e.Ended(ctx)
	case wrongAnswer:
		err = fmt.Errorf("%s: %w", e.Where, wrong.Err)
	default:
		if kind := said(err); kind != nil {
			err = kind
		} else {
			err = e.Failure(err)
		}
	}
	return fmt.Errorf("%s: %w", Call(op, key), err)
}

// Failure classifies a request that got no answer, in one line without the URLs
// that HTTP clients put into their errors.
func (e Endpoint) Failure(err error) error {
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: store.ca_file: the certificate of %s is not trusted: %s", objstore.ErrConfig, e.Where, OneLine(cert.Err.Error()))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || strings.Contains(err.Error(), "HTTP response to HTTPS client") {
		return fmt.Errorf("%w: %s: %s does not support TLS (https)", objstore.ErrConfig, e.Setting, e.Where)
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return fmt.Errorf("%w: %s: the certificate is for another host", objstore.ErrConfig, e.Setting)
	}
	cause := innermost(err)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return fmt.Errorf("%w: %s: %s cannot be reached: %w", objstore.ErrTransient, e.Setting, e.Where, cause)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return fmt.Errorf("%w: %s: cannot resolve the host of %s: %w", objstore.ErrTransient, e.Setting, e.Where, cause)
	}
	return fmt.Errorf("%w: %s: %w", objstore.ErrTransient, e.Where, cause)
}

// innermost leaves out the wrappers of HTTP clients and SDKs, with their URLs.
func innermost(err error) error {
	for {
		if _, ok := err.(*net.OpError); ok {
			return err
		}
		next := errors.Unwrap(err)
		if next == nil {
			return errors.New(OneLine(err.Error()))
		}
		err = next
	}
}

// Cause is what the system says in err about a file, a program or a connection, in one line;
// "" when it says nothing. It is for errors whose other words may repeat a secret.
func Cause(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return OneLine(e.Error())
	}
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		return OneLine(e.Error())
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return OneLine(e.Error())
	}
	return ""
}

// credentials matches those of a header Authorization that are good for more than one request.
var credentials = regexp.MustCompile(`(?i)\b(bearer|basic) [a-z0-9._~+/=-]{8,}`)

// OneLine makes a short line of what a store said, or who answered in its place, without a token
// that it repeats.
func OneLine(s string) string {
	s = credentials.ReplaceAllString(strings.Join(strings.Fields(s), " "), "$1 ***")
	if len(s) > 300 {
		s = s[:300] + "…"
	}
	return s
}

// RetryAfter reads the two forms of the header Retry-After, seconds and a date; 0
// when it has neither, or a time that is over.
func RetryAfter(h http.Header) time.Duration {
	v := h.Get("Retry-After")
	if n, err := strconv.ParseInt(v, 10, 32); err == nil && n > 0 {
		return time.Duration(n) * time.Second
	}
	if t, err := http.ParseTime(v); err == nil {
		return max(time.Until(t), 0)
	}
	return 0
}
