package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

const setting = "store.azure.endpoint"

// codes maps the service's error codes to objstore's errors. A hint names the setting to fix.
var codes = map[string]struct {
	kind error
	hint string
}{
	"BlobNotFound":                           {objstore.ErrNotFound, ""},
	"ContainerNotFound":                      {objstore.ErrConfig, "store.azure.container: there is no such container"},
	"ContainerBeingDeleted":                  {objstore.ErrConfig, "store.azure.container: the container is being deleted"},
	"ContainerDisabled":                      {objstore.ErrAuth, "the container is disabled"},
	"InvalidResourceName":                    {objstore.ErrInvalid, ""},
	"BlobAlreadyExists":                      {objstore.ErrExists, ""},
	"ConditionNotMet":                        {objstore.ErrExists, ""},
	"TargetConditionNotMet":                  {objstore.ErrExists, ""},
	"AuthenticationFailed":                   {objstore.ErrAuth, "store.azure.account_key: does not belong to the account"},
	"InvalidAuthenticationInfo":              {objstore.ErrAuth, "the credentials are not accepted"},
	"NoAuthenticationInformation":            {objstore.ErrAuth, "the credentials are not accepted"},
	"AuthorizationFailure":                   {objstore.ErrAuth, "store.azure.account_key: the key is not authorized for this operation, or the account's firewall blocks the request"},
	"AuthorizationPermissionMismatch":        {objstore.ErrAuth, "the credentials lack permission for this operation: " + assignRole},
	"InsufficientAccountPermissions":         {objstore.ErrAuth, "the credentials lack permission for this operation"},
	"AccountIsDisabled":                      {objstore.ErrAuth, "the account is disabled"},
	"KeyBasedAuthenticationNotPermitted":     {objstore.ErrAuth, "store.azure.account_key: the account does not allow shared key access; remove the setting to use an identity"},
	"AccountBeingCreated":                    {objstore.ErrTransient, ""},
	"ServerBusy":                             {objstore.ErrThrottled, ""},
	"InternalError":                          {objstore.ErrTransient, ""},
	"OperationTimedOut":                      {objstore.ErrTransient, ""},
	"Crc64Mismatch":                          {objstore.ErrChecksum, ""},
	"Md5Mismatch":                            {objstore.ErrChecksum, ""},
	"InvalidRange":                           {objstore.ErrRange, ""},
	"RequestBodyTooLarge":                    {objstore.ErrTooLarge, ""},
	"ContentLengthLargerThanTierLimit":       {objstore.ErrTooLarge, ""},
	"BlobArchived":                           {objstore.ErrArchived, "rehydrate the object, and change the lifecycle rule that archives it"},
	"BlobBeingRehydrated":                    {objstore.ErrArchived, "the object is being rehydrated, which takes hours; change the lifecycle rule that archives it"},
	"InvalidBlobTier":                        {objstore.ErrConfig, "the account does not have this access tier"},
	"ConditionHeadersNotSupported":           {objstore.ErrUnsupported, ""},
	"UnsupportedHttpVerb":                    {objstore.ErrUnsupported, ""},
	"BlobImmutableDueToPolicy":               {transport.ErrRefused, "an immutability policy or a legal hold protects the object"},
	"SnapshotsPresent":                       {transport.ErrRefused, "the object has snapshots, which have to be deleted first"},
	"ImmutabilityPolicyDeleteOnLockedPolicy": {transport.ErrRefused, "an immutability policy protects the object"},
}

// assignRole is the advice for an identity that may not use the container.
const assignRole = "assign the role Storage Blob Data Contributor"

// failure converts the error of a call to one of objstore's errors, with a one-line message that
// contains no secrets.
func (s *Store) failure(ctx context.Context, op, key string, err error) error {
	if err == nil {
		return nil
	}
	_, unsuccessful := errors.AsType[sendError](err)
	if !unsuccessful && !errors.Is(err, errForeign) {
		err = undecodable(err)
	}

	return s.endpoint().Failed(ctx, op, key, err, func(err error) error {
		if refusal, ok := errors.AsType[*transport.Refusal](err); ok {
			text, kind := s.classify(refusal)
			return objstore.WithRetryAfter(fmt.Errorf("%w: %s", kind, text), transport.RetryAfter(refusal.Header))
		}
		return nil
	})
}

func (s *Store) endpoint() transport.Endpoint {
	return transport.Endpoint{Setting: setting, Where: s.endpointURL}
}

// errForeign reports a response that cannot have come from Azure.
var errForeign = transport.UnexpectedResponse{Err: fmt.Errorf("%w: %s: the response is not from Azure Blob Storage", objstore.ErrConfig, setting)}

// undecodable converts the SDK's error for a successful response with the wrong status, headers or
// document.
func undecodable(err error) error {
	cause := transport.OneLine(err.Error())
	if wrong, ok := errors.AsType[*azcore.ResponseError](err); ok { // its message quotes the whole body
		cause = fmt.Sprint("status ", wrong.StatusCode)
	}
	return transport.UnexpectedResponse{Err: fmt.Errorf("%w: %s", errForeign, cause)}
}

// classify classifies an error response by its error code, or else by its status.
func (s *Store) classify(r *transport.Refusal) (text string, kind error) {
	doc := wire.ParseRefusal(r.Body)
	code := transport.OneLine(cmp.Or(r.Header.Get("x-ms-error-code"), doc.Code))
	text = strings.TrimSpace(fmt.Sprintf("%s returned %d %s", s.endpointURL, r.Status, code))
	if doc.Message != "" {
		text += ": " + transport.OneLine(doc.Message)
	}
	if doc.Header != "" { // HeaderValue is not shown: it may be a secret
		text += " (header " + transport.OneLine(doc.Header) + ")"
	}
	if id := r.Header.Get("x-ms-request-id"); id != "" {
		text += " (request " + transport.OneLine(id) + ")"
	}
	if code == "AuthenticationFailed" && doc.Late {
		s.clock.learn(r.Header)
		return text, transport.ErrSkew
	}
	c, ok := codes[code]
	if !ok {
		return byStatus(r.Status, code == "", text)
	}
	if c.kind == objstore.ErrConfig && strings.HasPrefix(c.hint, "store.azure.container") {
		c.hint += fmt.Sprintf(" %q", s.cfg.Container)
	}
	if rest, ok := strings.CutPrefix(c.hint, "store.azure.account_key"); ok && s.tokens != nil {
		c.hint = identity() + rest
	}
	if c.hint != "" {
		text = c.hint + ": " + text
	}
	return text, c.kind
}

// byStatus classifies a response whose error code is unknown or missing.
func byStatus(status int, bare bool, text string) (string, error) {
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return text, objstore.ErrAuth
	case status >= 300 && status < 400:
		return setting + ": the account is at a different endpoint: " + text, objstore.ErrConfig
	case status == http.StatusRequestEntityTooLarge:
		return text, objstore.ErrTooLarge
	case status == http.StatusTooManyRequests:
		return text, objstore.ErrThrottled
	case status == http.StatusPreconditionFailed && bare:
		return text, objstore.ErrExists
	case status == http.StatusRequestedRangeNotSatisfiable:
		return text, objstore.ErrRange
	case status == http.StatusNotImplemented, status == http.StatusMethodNotAllowed:
		return setting + ": is this Azure Blob Storage? " + text, objstore.ErrUnsupported
	case status == http.StatusRequestTimeout, status >= 500:
		return text, objstore.ErrTransient
	case status == http.StatusNotFound:
		return setting + ": is this Azure Blob Storage? " + text, objstore.ErrTransient
	}
	return text, transport.ErrRefused
}

// identity names the credentials that are used without an account key, with the environment
// variables that select them.
func identity() string {
	set := slices.DeleteFunc([]string{
		"AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET", "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE",
	}, func(name string) bool { return os.Getenv(name) == "" })
	if len(set) == 0 {
		return "the identity that the Azure SDK found"
	}
	return "the identity from " + strings.Join(set, ", ")
}

// noToken classifies a failure to get a token as transient or permanent. The message omits the
// token service's response.
func noToken(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, transport.ErrTokensClosed) {
		return fmt.Errorf("%w: no token: %w", objstore.ErrTransient, err)
	}
	status := 0
	if e, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); ok && e.RawResponse != nil {
		status = e.RawResponse.StatusCode
	}
	_, isNetwork := errors.AsType[net.Error](err)
	if isNetwork || status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout {
		return fmt.Errorf("%w: the token service returned no token (status %d)", objstore.ErrTransient, status)
	}
	if status != 0 {
		return fmt.Errorf("%w: the token service rejected %s (status %d)", objstore.ErrAuth, identity(), status)
	}
	return fmt.Errorf("%w: no credentials found (store.azure.account_key is not set): %s", objstore.ErrAuth, transport.OneLine(err.Error()))
}
