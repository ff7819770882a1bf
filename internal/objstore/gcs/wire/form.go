// Package wire encodes and decodes the wire formats of Google Cloud Storage: tierfs's object
// metadata, resources and error responses. It does no I/O and uses no SDK.
package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// reasons maps the service's error reasons to objstore's errors, where the status alone is
// ambiguous. A hint tells the user what to check.
var reasons = map[string]struct {
	kind error
	hint string
}{
	"rateLimitExceeded":         {objstore.ErrThrottled, ""},
	"userRateLimitExceeded":     {objstore.ErrThrottled, ""},
	"quotaExceeded":             {objstore.ErrThrottled, ""},
	"conditionNotMet":           {objstore.ErrExists, ""},
	"retentionPolicyNotMet":     {objstore.ErrUnsupported, "the bucket's retention policy protects the object"},
	"objectUnderActiveHold":     {objstore.ErrUnsupported, "an object hold protects the object"},
	"orgPolicyConstraintFailed": {objstore.ErrConfig, "store.gcs.bucket: an organization policy forbids the operation"},
	"userProjectMissing":        {objstore.ErrConfig, "store.gcs.bucket: Requester Pays buckets are not supported"},
	"accountDisabled":           {objstore.ErrAuth, "the account is disabled"},
	"authError":                 {objstore.ErrAuth, "store.gcs.credentials_file: the credentials are not valid"},
	"insufficientPermissions":   {objstore.ErrAuth, "the credentials lack permission for this operation on this bucket"},
	"uploadBrokenConnection":    {objstore.ErrTransient, ""},
	"operationAborted":          {objstore.ErrTransient, ""},
}

// statuses classifies an error response whose reason is not in reasons.
var statuses = map[int]struct {
	kind error
	hint string
}{
	http.StatusMovedPermanently:             {objstore.ErrConfig, "store.gcs.endpoint: the request was redirected to a different endpoint"},
	http.StatusFound:                        {objstore.ErrConfig, "store.gcs.endpoint: the request was redirected to a different endpoint"},
	http.StatusTemporaryRedirect:            {objstore.ErrConfig, "store.gcs.endpoint: the request was redirected to a different endpoint"},
	http.StatusPermanentRedirect:            {objstore.ErrConfig, "store.gcs.endpoint: the request was redirected to a different endpoint"},
	http.StatusUnauthorized:                 {objstore.ErrAuth, "store.gcs.credentials_file: the credentials are not valid"},
	http.StatusForbidden:                    {objstore.ErrAuth, "the credentials lack permission for this operation on this bucket"},
	http.StatusMethodNotAllowed:             {objstore.ErrUnsupported, "store.gcs.endpoint: is this Cloud Storage?"},
	http.StatusRequestTimeout:               {objstore.ErrTransient, ""},
	http.StatusConflict:                     {objstore.ErrTransient, ""},
	http.StatusPreconditionFailed:           {objstore.ErrExists, ""},
	http.StatusRequestEntityTooLarge:        {objstore.ErrTooLarge, ""},
	http.StatusRequestedRangeNotSatisfiable: {objstore.ErrRange, ""},
	http.StatusTooManyRequests:              {objstore.ErrThrottled, ""},
	http.StatusNotImplemented:               {objstore.ErrUnsupported, "store.gcs.endpoint: is this Cloud Storage?"},
}

// ParseError returns the reason ("" if absent) and the message of an error response, each as a single
// line. The error response to a download may be plain text.
func ParseError(body string) (reason, message string) {
	var doc struct {
		Error *struct {
			Message string
			Errors  []struct{ Reason string }
		}
	}
	switch err := json.Unmarshal([]byte(body), &doc); {
	case err == nil && doc.Error != nil:
		if e := doc.Error.Errors; len(e) > 0 {
			reason = transport.OneLine(e[0].Reason)
		}
		return reason, transport.OneLine(doc.Error.Message)
	case strings.HasPrefix(strings.TrimSpace(body), "<"):
		return "", "" // an HTML page from a proxy
	}
	return "", transport.OneLine(body)
}

// Classify maps an error response to one of objstore's errors, and sometimes to a hint for the
// user.
func Classify(status int, reason, message string) (hint string, kind error) {
	if r, ok := reasons[reason]; ok {
		return r.hint, r.kind
	}
	if status == http.StatusBadRequest && strings.Contains(message, "CRC32C") {
		return "", objstore.ErrChecksum
	}
	if c, ok := statuses[status]; ok {
		return c.hint, c.kind
	}
	if status >= 500 {
		return "", objstore.ErrTransient
	}
	return "", transport.ErrRefused
}

// CheckKind verifies that a JSON response describes a Cloud Storage resource. Without this check,
// an error document with status 200 would decode as an empty listing.
func CheckKind(b []byte) error {
	var response struct{ Kind string }
	var syntax *json.SyntaxError
	switch err := json.Unmarshal(b, &response); {
	case len(b) == 0, errors.As(err, &syntax) && syntax.Offset == int64(len(b)):
		return fmt.Errorf("%w: the response is truncated: %w", objstore.ErrTransient, io.ErrUnexpectedEOF)
	case err != nil:
		return fmt.Errorf("%w: store.gcs.endpoint: the response is not from Cloud Storage: %s", objstore.ErrConfig, transport.OneLine(err.Error()))
	case !strings.HasPrefix(response.Kind, "storage#"):
		return fmt.Errorf("%w: store.gcs.endpoint: the response is not from Cloud Storage: kind %q", objstore.ErrTransient, transport.OneLine(response.Kind))
	}
	return nil
}

// CheckNothing verifies a response that should have no body. It fails if the body is an error
// document or does not come from Cloud Storage.
func CheckNothing(b []byte) error {
	var response struct{ Error json.RawMessage }
	switch {
	case strings.HasPrefix(strings.TrimSpace(string(b)), "<"):
		return fmt.Errorf("%w: store.gcs.endpoint: the response is not from Cloud Storage", objstore.ErrConfig)
	case json.Unmarshal(b, &response) == nil && response.Error != nil:
		return fmt.Errorf("%w: the response has a success status but contains an error", objstore.ErrTransient)
	}
	return nil
}
