package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/truststore"
)

// ErrRefused means that the store rejected a request for a reason that matches none of objstore's
// errors.
var ErrRefused = errors.New("the store refused the request")

// Endpoint describes the destination of requests, for use in errors.
type Endpoint struct {
	Setting string // the name of the setting, such as store.s3.endpoint
	Where   string // a description for users, without secrets
}

// Call names a call in an error: the operation, and the key if there is one.
func Call(op, key string) string {
	if key == "" {
		return op
	}
	return op + " " + key
}

// Ended returns the error for a call whose context ended before a response arrived.
func (e Endpoint) Ended(ctx context.Context) error {
	return fmt.Errorf("no response from %s, %s: %w", e.Setting, e.Where, context.Cause(ctx))
}

// NoCredentials is the error of a request that was not sent because no credentials were available.
type NoCredentials interface {
	error
	Source() string  // describes the credentials provider for users
	Classify() error // returns one of objstore's errors, in one line without secrets
}

// Failed converts the error of a call to one of objstore's errors, with a one-line message that
// contains no secrets; the message of an SDK or HTTP client is dropped. classify classifies the
// provider's error response, and returns nil if err is not a response.
func (e Endpoint) Failed(ctx context.Context, op, key string, err error, classify func(error) error) error {
	if err == nil {
		return nil
	}
	missing, noCredentials := errors.AsType[NoCredentials](err)
	wrong, isUnexpected := errors.AsType[UnexpectedResponse](err)
	switch {
	case noCredentials && ctx.Err() != nil:
		err = fmt.Errorf("no response from the credentials provider (%s): %w", missing.Source(), context.Cause(ctx))
	case noCredentials:
		err = missing.Classify()
	case ctx.Err() != nil:
		err = e.Ended(ctx)
	case isUnexpected:
		err = fmt.Errorf("%s: %w", e.Where, wrong.Err)
	default:
		if kind := classify(err); kind != nil {
			err = kind
		} else {
			err = e.Failure(err)
		}
	}
	return fmt.Errorf("%s: %w", Call(op, key), err)
}

// Failure classifies a request that received no response. The message is one line, without the URLs
// that HTTP clients put into their errors.
func (e Endpoint) Failure(err error) error {
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		reason := truststore.Explain(cert.UnverifiedCertificates, cert.Err)
		return fmt.Errorf("%w: store.ca_file: the certificate of %s is not trusted: %s", objstore.ErrConfig, e.Where, shortLine(reason.Error(), 1000))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok ||
		strings.Contains(err.Error(), "HTTP response to HTTPS client") {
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

// innermost strips the wrappers that HTTP clients and SDKs add, which contain URLs.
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

// Cause returns the file, process or network error inside err as one line, or "" if there is no
// such error. It is for errors whose remaining text may contain a secret.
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

// credentials matches the reusable credentials in an Authorization header.
var credentials = regexp.MustCompile(`(?i)\b(bearer|basic) [a-z0-9._~+/=-]{8,}`)

// OneLine shortens a response from a store or a proxy to one line without control characters, and
// hides any token in it.
func OneLine(s string) string { return shortLine(s, 300) }

// shortLine is like OneLine, with a limit in bytes.
func shortLine(s string, limit int) string {
	s = credentials.ReplaceAllString(strings.Join(strings.Fields(s), " "), "$1 ***")
	if len(s) > limit {
		s = s[:limit] + "…"
	}
	return human.WithoutControls(s)
}

// RetryAfter parses the Retry-After header, which is a number of seconds or a date. It returns 0 if
// the header is missing, invalid or in the past.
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
