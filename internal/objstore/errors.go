package objstore

import (
	"context"
	"errors"
	"time"
)

// The errors of a Store. A returned error wraps at most one of them, and adds the key and the
// cause.
var (
	// ErrNotFound means that the store confirmed that the key has no object.
	ErrNotFound = errors.New("no such object")
	// ErrExists means that IfAbsent was set and the key has an object with different bytes.
	ErrExists = errors.New("object exists")
	// ErrAuth means that the store rejected the credentials, or that they lack a permission.
	ErrAuth = errors.New("access denied")
	// ErrConfig means that the settings do not match the store: the bucket is missing, the region
	// is wrong, or the endpoint is not an object store.
	ErrConfig = errors.New("wrong store settings")
	// ErrThrottled means that the store wants a lower request rate.
	ErrThrottled = errors.New("store is throttling requests")
	// ErrTransient means that a retry may succeed, as after a network error, a timeout or a 5xx
	// status.
	ErrTransient = errors.New("store unavailable")
	// ErrArchived means that the object is in a storage class from which it must be restored before
	// it can be read. An operator must request the restore, which takes hours.
	ErrArchived = errors.New("object is in an archive storage class")
	// ErrUnsupported means that the store does not support the operation.
	ErrUnsupported = errors.New("not supported by the store")
	// ErrShort means that a response body ended early.
	ErrShort = errors.New("short read from the store")
	// ErrRange means that a range is not entirely inside the object.
	ErrRange = errors.New("range outside the object")
	// ErrInvalid means that a key, metadata or a body is invalid and must not be sent.
	ErrInvalid = errors.New("invalid request")
	// ErrTooLarge means that the store does not accept an object of this size in one request.
	ErrTooLarge = errors.New("object too large for the store")
	// ErrFull means that a Put was refused because of a quota or a lack of space. Deletions still work.
	ErrFull = errors.New("the store is full")
	// ErrVersionLimit means that a Put was refused because the key has too many noncurrent versions.
	ErrVersionLimit = errors.New("the store limits the versions of an object")
	// ErrChecksum means that bytes do not match their checksum.
	ErrChecksum = errors.New("checksum mismatch")
)

// Class maps err to a metric label: ok, retry, fail, not_found, auth, unsupported or canceled. An
// expired deadline counts as retry, because the store was too slow for the caller. An archived
// object counts as unsupported, so that it stands out from the routine errors under fail.
func Class(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, ErrNotFound):
		return "not_found"
	case errors.Is(err, ErrAuth):
		return "auth"
	case errors.Is(err, ErrUnsupported), errors.Is(err, ErrArchived):
		return "unsupported"
	case errors.Is(err, context.Canceled):
		return "canceled"
	case Retryable(err):
		return "retry"
	}
	return "fail"
}

// Retryable reports whether the same call may succeed later without intervention.
func Retryable(err error) bool {
	for _, e := range []error{ErrTransient, ErrThrottled, ErrShort, context.DeadlineExceeded} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// retryAfter is an error with the delay that the store requested.
type retryAfter struct {
	error
	after time.Duration
}

func (e retryAfter) Unwrap() error { return e.error }

// WithRetryAfter records in err that the store asked not to be called again within d. WithRetry
// honors the delay.
func WithRetryAfter(err error, d time.Duration) error {
	if err == nil || d <= 0 {
		return err
	}
	return retryAfter{err, d}
}

// RetryAfter returns the delay that WithRetryAfter recorded in err, or 0.
func RetryAfter(err error) time.Duration {
	if e, ok := errors.AsType[retryAfter](err); ok {
		return e.after
	}
	return 0
}

// partialDelete is the error of a Delete, with the keys that were not deleted.
type partialDelete struct {
	error
	keys []string
}

func (e partialDelete) Unwrap() error { return e.error }

// WithRemainingKeys records in err, the error of a Delete, the keys that are not deleted yet. WithRetry
// retries only those keys.
func WithRemainingKeys(err error, keys []string) error {
	if err == nil {
		return nil
	}
	return partialDelete{err, keys}
}

// RemainingKeys returns the keys that WithRemainingKeys recorded in err, or else keys, which are all keys of the
// call.
func RemainingKeys(err error, keys []string) []string {
	if e, ok := errors.AsType[partialDelete](err); ok {
		return e.keys
	}
	return keys
}

// ErrBadObject means that the store twice returned data that the reader's check rejects. The error
// names the key and the offset.
var ErrBadObject = errors.New("bad object")
