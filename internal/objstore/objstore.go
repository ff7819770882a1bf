// Package objstore defines tierfs's interface to an object store: five methods, typed errors, and
// the small decorators that wrap every store.
//
// Every implementation guarantees the following, and package storetest verifies it:
//
//   - An object appears under its key completely or not at all, and a Put that returned nil is
//     durable.
//   - A ranged read returns exactly the requested bytes, or an error.
//   - [ErrNotFound] is returned only if the store confirmed that the object is missing.
//   - Nothing is buffered: the memory that a Put or a GetRange uses does not depend on the size of
//     the object.
//   - Every call returns soon after its context ends, and leaves no goroutine behind.
//
// A store from package backend is bare: it makes one attempt per call, limited only by the context.
// The decorators wrap it in this order, innermost first:
//
//	WithMetrics   counts and times every attempt
//	WithDeadline  ends every attempt that makes no progress
//	WithBreaker   fails attempts immediately while the store is unreachable
//	WithLimiter      admits urgent attempts first while the store throttles
//	WithRetry     retries until the call's deadline, or for a limited time without progress
//
// [Decorate] applies all five. Callers decide how many calls are in flight, and the limiter bounds
// that number while the store throttles. An attempt queues at the limiter before its own deadline
// starts, and a call occupies no slot during its backoff. A call's priority is carried by its
// context; see [WithPriority]. Errors of this package and its subpackages never contain secrets.
package objstore

import (
	"context"
	"io"
	"time"
)

// PageSize is the maximum number of objects that a List returns, and of keys in one delete request.
const PageSize = 1000

// Store is a flat map from keys to immutable byte strings. All methods are safe for concurrent use,
// even for the same key. Keys must pass [CheckKey].
//
// Every method returns soon after ctx ends, with an error that wraps the context's cause. Test
// errors with errors.Is against the sentinels of this package.
//
// An implementation must stream bodies in both directions. [WithDeadline] sees progress only in the
// reads of a body, so a transfer from or into a buffer counts as hung.
type Store interface {
	// Put stores body under key. If it returns nil, the whole body is durable and visible to every
	// later call. If it fails, the key has either its previous content or the whole new object;
	// after an indefinite error (ErrTransient or a canceled context) the caller cannot know which.
	//
	// Without IfAbsent, an existing object is replaced atomically. With IfAbsent, an existing
	// object is kept, and the result is nil if that object has the same bytes as body (so a retry
	// after a lost response succeeds), and ErrExists otherwise. Exactly one of several concurrent
	// conditional Puts wins.
	//
	// A body that ends early results in ErrInvalid, and an error of body.R is wrapped and returned.
	// Bytes that do not match body.CRC64NVME result in ErrChecksum if the store enforces checksums
	// (see Features).
	Put(ctx context.Context, key string, body Body, opts PutOptions) (PutResult, error)

	// GetRange reads n bytes from offset off. The reader returns exactly n bytes and then io.EOF,
	// or an error. If the connection ends early, the error wraps ErrShort and io.ErrUnexpectedEOF.
	// ctx also bounds the reading. The caller must close the reader, and may close it early.
	//
	// The error is ErrRange if n <= 0, off < 0 or the range is not entirely inside the object.
	GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)

	// Head returns the attributes of an object. It returns ErrNotFound only if the store confirmed
	// that the key does not exist.
	Head(ctx context.Context, key string) (Info, error)

	// Delete removes any number of objects. A missing key counts as deleted. After an error, any
	// subset of the objects may have been deleted.
	Delete(ctx context.Context, keys ...string) error

	// List returns up to PageSize objects whose key starts with prefix and is
	// greater than after, in ascending byte order of their keys.
	List(ctx context.Context, prefix, after string, opts ListOptions) (Page, error)
}

// PutOptions controls how an object is stored.
type PutOptions struct {
	// IfAbsent keeps an existing object; see Store.Put.
	IfAbsent bool
	// Metadata is stored with the object and returned by Head. Keys consist of [a-z0-9], and values
	// of printable ASCII without leading or trailing spaces. The total size is at most 2 KiB. Other
	// metadata is rejected with ErrInvalid.
	Metadata map[string]string
	// StorageClass is the provider's name for a storage class, or "" for the bucket's default.
	// Stores without storage classes ignore it.
	StorageClass string
	// LikeSegment selects the storage class that the store's settings have for segments.
	LikeSegment bool
}

// PutResult is what the store's response says about a successful Put. The zero value is always correct.
type PutResult struct {
	// Verified is set if the stored object has the body's checksum, or if the service has verified a
	// checksum against the received bytes.
	Verified bool
	// Expiration is the lifecycle rule that will delete the object, if the store announces one.
	Expiration *LifecycleRule
}

// ListOptions controls a listing.
type ListOptions struct {
	// Delimited is for a caller that needs only the names directly below the prefix. A first page may
	// then have a single entry in place of all keys of a directory. That entry's key is the
	// directory's, with the final slash. Some stores also report directories that have no keys.
	//
	// A store may ignore the option. Services differ in how they order and continue such a listing, so
	// a backend uses a delimiter only if after is empty and one response has all entries.
	Delimited bool
}

// Info describes one object.
type Info struct {
	Key      string
	Size     int64
	Modified time.Time
	// Metadata has lowercase keys. List does not set it.
	Metadata map[string]string
	// CRC64NVME is the checksum that the store keeps for the object; it is valid if HasCRC is set.
	// Features tells whether the store verified it against the bytes.
	CRC64NVME uint64
	HasCRC    bool
	// Archived is set if the object is in a storage class from which it must be restored, even
	// while a temporary restored copy exists; see [ErrArchived]. List does not set it.
	Archived bool
	// Expiration is as in [PutResult]. List does not set it.
	Expiration *LifecycleRule
}

// Page is one page of a listing. While More is set, call List again with the key of the last object
// as after. A page with More is never empty.
type Page struct {
	Objects []Info // Key, Size and Modified only
	More    bool
}
