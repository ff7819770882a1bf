package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// These errors wrap objstore.ErrConfig, and mean that the store may accept the request in another
// dialect.
var (
	errRegion    = fmt.Errorf("%w", objstore.ErrConfig)
	errPathStyle = fmt.Errorf("%w", objstore.ErrConfig)
)

// codes maps S3 error codes to objstore's errors. A hint names the setting to fix.
var codes = map[string]struct {
	kind error
	hint string
}{
	"NoSuchKey":                          {objstore.ErrNotFound, ""},
	"NoSuchBucket":                       {objstore.ErrConfig, "store.s3.bucket: there is no such bucket"},
	"InvalidBucketName":                  {objstore.ErrConfig, "store.s3.bucket: invalid bucket name"},
	"PermanentRedirect":                  {objstore.ErrConfig, "store.s3.region or store.s3.endpoint: the bucket is in a different region or at a different endpoint"},
	"TemporaryRedirect":                  {objstore.ErrConfig, "store.s3.region or store.s3.endpoint: the bucket is in a different region or at a different endpoint"},
	"AuthorizationHeaderMalformed":       {errRegion, "store.s3.region: not the bucket's region"},
	"IllegalLocationConstraintException": {objstore.ErrConfig, "store.s3.region: not the bucket's region"},
	// Alibaba OSS, Tencent COS and Huawei OBS, in this order, return the next three codes.
	"SecondLevelDomainForbidden": {errPathStyle, `store.s3.url_style: the store accepts only "virtual"`},
	"PathStyleDomainForbidden":   {errPathStyle, `store.s3.url_style: the store accepts only "virtual"`},
	"VirtualHostDomainRequired":  {errPathStyle, `store.s3.url_style: the store accepts only "virtual"`},
	"IncorrectEndpoint":          {objstore.ErrConfig, "store.s3.endpoint: the bucket is at a different endpoint"},
	"PreconditionFailed":         {objstore.ErrExists, ""},
	"ConditionalRequestConflict": {objstore.ErrExists, ""},
	"InvalidAccessKeyId":         {objstore.ErrAuth, "store.s3.access_key: the store does not know this key"},
	"InvalidAccessKey":           {objstore.ErrAuth, "store.s3.access_key: the store does not know this key"},
	// versitygw returns this code.
	"XAdminUserNotFound":          {objstore.ErrAuth, "store.s3.access_key: the store does not know this key"},
	"SignatureDoesNotMatch":       {objstore.ErrAuth, "store.s3.secret_key: does not belong to this access key"},
	"AccessDenied":                {objstore.ErrAuth, "the credentials lack permission for this operation on this bucket"},
	"AllAccessDisabled":           {objstore.ErrAuth, "the bucket is disabled"},
	"AccountProblem":              {objstore.ErrAuth, "the account is disabled"},
	"ExpiredToken":                {objstore.ErrAuth, "the session token has expired"},
	"ExpiredTokenException":       {objstore.ErrAuth, "the session token has expired"},
	"TokenRefreshRequired":        {objstore.ErrAuth, "the session token has expired"},
	"InvalidToken":                {objstore.ErrAuth, "the session token is not valid"},
	"RequestTimeTooSkewed":        {transport.ErrSkew, ""},
	"SlowDown":                    {objstore.ErrThrottled, ""},
	"SlowDownRead":                {objstore.ErrThrottled, ""},
	"SlowDownWrite":               {objstore.ErrThrottled, ""},
	"Throttling":                  {objstore.ErrThrottled, ""},
	"ThrottlingException":         {objstore.ErrThrottled, ""},
	"KMS.ThrottlingException":     {objstore.ErrThrottled, ""},
	"RequestLimitExceeded":        {objstore.ErrThrottled, ""},
	"RequestThrottled":            {objstore.ErrThrottled, ""},
	"TooManyRequests":             {objstore.ErrThrottled, ""},
	"BadDigest":                   {objstore.ErrChecksum, ""},
	"InvalidDigest":               {objstore.ErrChecksum, ""}, // Garage
	"XAmzContentChecksumMismatch": {objstore.ErrChecksum, ""},
	"InvalidRange":                {objstore.ErrRange, ""},
	"NotImplemented":              {objstore.ErrUnsupported, ""},
	"MethodNotAllowed":            {objstore.ErrUnsupported, ""},
	"InvalidObjectState":          {objstore.ErrArchived, "restore the object, and change the lifecycle rule or the store.s3.storage_class that archives it"},
	"InvalidStorageClass":         {objstore.ErrConfig, "store.s3.storage_class: the store does not support this storage class"},
	"KeyTooLongError":             {objstore.ErrInvalid, ""},
	"EntityTooLarge":              {objstore.ErrTooLarge, ""},
	"MaxVersionsExceeded":         {objstore.ErrVersionLimit, ""}, // MinIO, RustFS
	"InternalError":               {objstore.ErrTransient, ""},
	"RequestTimeout":              {objstore.ErrTransient, ""},
	"IncompleteBody":              {objstore.ErrTransient, ""},
	// versitygw also returns this code during a concurrent delete.
	"ExistingObjectIsDirectory": {objstore.ErrTransient, "the store maps keys to directories, and this key is or was a directory"},
	"OperationAborted":          {objstore.ErrTransient, ""},
	"ServiceUnavailable":        {objstore.ErrTransient, ""},
}

// failure converts the error of a call to one of objstore's errors, with a one-line message that
// contains no secrets.
func (s *Store) failure(ctx context.Context, op, key string, err error) error {
	return s.endpoint().Failed(ctx, op, key, err, func(err error) error { return s.classify(op, err) })
}

// classify classifies an error response, or the lack of a response.
func (s *Store) classify(op string, err error) error {
	if e, ok := errors.AsType[unexpectedDocument](err); ok {
		return s.classifyUnexpected(e)
	}
	status, header := response(err)
	if status == 0 || (status < 300 && broken(err)) {
		return s.network(err)
	}
	r := refusal{op: op, status: status}
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		r.code, r.message = transport.OneLine(apiErr.ErrorCode()), transport.OneLine(apiErr.ErrorMessage())
	}
	r.guess = s.guessDenial(r)
	text, kind := s.classifyRefusal(r)
	r.error = fmt.Errorf("%w: %s", kind, s.origins.Replace(text))
	return objstore.WithRetryAfter(r, transport.RetryAfter(header))
}

// response returns the status and header of the response that caused err, or 0 if there was no
// response.
func response(err error) (int, http.Header) {
	r, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || r.Response == nil || r.Response.Response == nil {
		return 0, nil
	}
	return r.Response.StatusCode, r.Response.Header
}

// throttleMessage matches throttling messages that stores send with codes which otherwise mean an
// outage, such as ServiceUnavailable.
var throttleMessage = regexp.MustCompile(`(?i)slow ?down|reduce your|request rate|rate limit|too many requests`)

// classifyRefusal classifies an error response by its code, or else by its status. Signs of
// throttling take precedence.
func (s *Store) classifyRefusal(r refusal) (text string, kind error) {
	status := r.status
	code := r.code
	message := r.message
	text = fmt.Sprintf("%s returned %d %s", s.where, status, code)
	if message != "" {
		text += ": " + message
	}
	saysThrottled := status == http.StatusServiceUnavailable && throttleMessage.MatchString(message)
	if status == http.StatusTooManyRequests || saysThrottled {
		return text, objstore.ErrThrottled
	}
	if r.Locked() {
		return lockHint + ": " + text, transport.ErrRefused
	}
	if r.op == "put" && (status == http.StatusInsufficientStorage || fullMessage.MatchString(code+" "+message)) {
		return text, objstore.ErrFull
	}
	if hint, kind := s.suspectSetting(r); hint != "" {
		return hint + ": " + text, kind
	}
	// The SDK derives the code from the status if a response has no error document, which only a HEAD may lack.
	if r.op != "head" && (code == "BadRequest" || code == "Forbidden") && message == http.StatusText(status) {
		text = "store.s3.endpoint: is this an S3 endpoint, and does it need https? " + text
	}
	if c, ok := codes[code]; ok {
		if code == "SignatureDoesNotMatch" && strings.Contains(strings.ToLower(message), "region") {
			c = codes["AuthorizationHeaderMalformed"]
		}
		if c.kind == objstore.ErrConfig && strings.HasPrefix(c.hint, "store.s3.bucket") {
			c.hint += fmt.Sprintf(" %q", s.cfg.Bucket)
		}
		c.hint = cmp.Or(r.guess, c.hint)
		if c.hint != "" {
			text = c.hint + ": " + text
		}
		return text, c.kind
	}
	switch {
	case status == http.StatusBadRequest && strings.Contains(message, "Unable to validate content-md5"):
		// Older versions of Garage have no error code for a wrong Content-MD5.
		return text, objstore.ErrChecksum
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return text, objstore.ErrAuth
	case status == http.StatusMovedPermanently, status == http.StatusTemporaryRedirect, status == http.StatusFound:
		return "store.s3.region or store.s3.endpoint: the bucket is in a different region or at a different endpoint: " + text, objstore.ErrConfig
	case status == http.StatusRequestEntityTooLarge:
		return "a proxy in front of the store rejects requests of this size (nginx: client_max_body_size): " + text, objstore.ErrTooLarge
	case status == http.StatusPreconditionFailed:
		return text, objstore.ErrExists
	case status == http.StatusRequestedRangeNotSatisfiable:
		return text, objstore.ErrRange
	case status == http.StatusNotImplemented, status == http.StatusMethodNotAllowed:
		return "store.s3.endpoint: is this an S3 endpoint? " + text, objstore.ErrUnsupported
	case status == http.StatusRequestTimeout, status >= 500:
		return text, objstore.ErrTransient
	case status == http.StatusNotFound:
		return "store.s3.endpoint: is this an S3 endpoint? " + text, objstore.ErrTransient
	case status < 300:
		return "store.s3.endpoint: the response is not an S3 response: " + text, objstore.ErrConfig
	}
	return text, transport.ErrRefused
}

// fullMessage matches the codes of MinIO, Ceph and versitygw for a quota, and the messages of
// Backblaze B2, RustFS and Garage.
var fullMessage = regexp.MustCompile(`QuotaExceeded|storage cap exceeded|Bucket quota exceeded|quota is reached`)

// deniedDeleteHint names both causes, because the response seldom does. Amazon S3 applies such a
// Deny also to a request without a version.
const deniedDeleteHint = "either a policy explicitly denies s3:DeleteObjectVersion, or the credentials may not delete"

// lockMessage matches the refusals of Object Lock, whose codes also have other meanings.
var lockMessage = regexp.MustCompile(`(?i)protected by object lock|WORM protected`)

const lockHint = "the bucket's Object Lock protects the object, and tierfs must be able to overwrite and delete its objects; " +
	"use a bucket that keeps locked objects as older versions, or one without a default retention"

// Locked reports whether Object Lock has refused the request. [objstore.Probe] also calls it.
func (r refusal) Locked() bool { return lockMessage.MatchString(r.message) }

// Guess returns the hint for a denial that a missing permission may not explain, or "". [objstore.Probe] calls it.
func (r refusal) Guess() string { return r.guess }

// guessDenial returns the possible causes of a denial, which the response seldom distinguishes, or "".
func (s *Store) guessDenial(r refusal) string {
	lacksPermission := strings.Contains(r.message, "perform: kms:") ||
		strings.Contains(r.message, "no identity-based policy")
	switch {
	case r.code != "AccessDenied":
		return ""
	case r.op == "delete":
		return deniedDeleteHint
	case r.op != "put" || lacksPermission:
		return ""
	}

	required := "server-side encryption (store.s3.sse is not set)"
	if s.cfg.SSE != "" {
		required = fmt.Sprintf("another store.s3.sse than %q or another store.s3.sse_kms_key", s.cfg.SSE)
	}
	return "either the bucket's policy requires " + required + ", or the credentials may not write"
}

// broken reports whether a connection ended before its response was complete.
func broken(err error) bool {
	_, ok := errors.AsType[net.Error](err)
	return ok || errors.Is(err, io.ErrUnexpectedEOF)
}

// network classifies a failure that has no usable response.
func (s *Store) network(err error) error {
	if bad, ok := errors.AsType[*smithy.DeserializationError](err); ok && !broken(err) {
		return fmt.Errorf("%w: %s: the response of %s is not an S3 response: %s", objstore.ErrConfig, s.endpoint().Setting, s.where, transport.OneLine(bad.Err.Error()))
	}
	return s.endpoint().Failure(err)
}

func (s *Store) endpoint() transport.Endpoint {
	return transport.Endpoint{Setting: s.origins.Replace("store.s3.endpoint"), Where: s.where}
}
