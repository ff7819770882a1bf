package attachplan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// These are the entries in the metadata of a request's object.
const (
	idEntry       = "request"
	revisionEntry = "revision"
)

var (
	requestFormat  = bucket.EnvelopeFormat{Version: Version, MaxStored: 64 << 20, MaxPlain: 64 << 20, Corrupt: ErrInvalid, Newer: ErrNewer}
	responseFormat = bucket.EnvelopeFormat{Version: Version, MaxStored: 1 << 20, MaxPlain: 1 << 20, Corrupt: ErrInvalid, Newer: ErrNewer}
)

// Mailbox is the place in a store where a command and the mounts of one cluster meet. It has at
// most one [Request], under a fixed key, so that a mount finds it without a listing. Each mount
// has one [Response] to it.
type Mailbox struct {
	Store           *bucket.Bucket
	Prefix, Cluster string
}

// Posted describes the object of a request. It is zero if the mailbox has none.
type Posted struct {
	ID       string // empty unless it is valid
	Revision string // changes whenever the request is written again
}

// Dir returns the key directory of the mailbox.
func (m Mailbox) Dir() string { return bucket.MailboxDir(m.Prefix, m.Cluster) }

func (m Mailbox) requestKey() string { return m.Dir() + "/request" }

func (m Mailbox) responseKey(id, volume string) string { return m.Dir() + "/" + id + "-" + volume }

// Post writes a request, and replaces any other.
func (m Mailbox) Post(ctx context.Context, r *Request) error {
	signed, err := m.sign(ctx, r)
	var b []byte
	if err == nil {
		b, err = requestFormat.Encode(Version, signed)
	}
	if err == nil {
		b, err = codec.Seal(ctx, m.Store.Keys(), m.requestKey(), b)
	}
	if err == nil {
		metadata := map[string]string{idEntry: r.ID, revisionEntry: strconv.FormatInt(r.Written.UnixMilli(), 10)}
		_, err = m.Store.Put(ctx, m.requestKey(), objstore.BytesBody(b), objstore.PutOptions{Metadata: metadata})
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", m.requestKey(), err)
	}
	return nil
}

// Peek describes the current request. If there is none, it sends only one GET: on S3, the HEAD of a
// missing key takes two requests.
func (m Mailbox) Peek(ctx context.Context) (Posted, error) {
	var info objstore.Info
	_, err := objstore.ReadRange(ctx, m.Store, m.requestKey(), 0, 1)
	if err == nil || errors.Is(err, objstore.ErrRange) {
		info, err = m.Store.Head(ctx, m.requestKey())
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return Posted{}, nil
	} else if err != nil {
		return Posted{}, fmt.Errorf("look for an attach request: %w", err)
	}
	posted := Posted{Revision: info.Metadata[revisionEntry]}
	if id := info.Metadata[idEntry]; ValidID(id) {
		posted.ID = id
	}
	return posted, nil
}

// Request returns the request with the given id, which the caller must validate. The error wraps
// [objstore.ErrNotFound] if that request is gone, and [ErrUnauthenticated] if it may be forged.
func (m Mailbox) Request(ctx context.Context, id string) (*Request, error) {
	f, err := get[fields](ctx, requestFormat, m.Store, objstore.Info{Key: m.requestKey()})
	if err != nil {
		return nil, err
	}
	var r Request
	if err := convert(f, &r); err != nil {
		return nil, fmt.Errorf("read %s: %w: %w", m.requestKey(), ErrInvalid, err)
	}
	if r.ID != id {
		return nil, fmt.Errorf("request %s: %w", id, objstore.ErrNotFound)
	}
	if err := m.authenticate(ctx, *f); err != nil {
		return nil, err
	}
	return &r, nil
}

// Respond writes a volume's response to a request, and replaces its earlier one.
func (m Mailbox) Respond(ctx context.Context, id, volume string, r *Response) error {
	return responseFormat.Put(ctx, m.Store, m.responseKey(id, volume), r)
}

// DeleteResponse deletes a volume's response. It succeeds if there is none.
func (m Mailbox) DeleteResponse(ctx context.Context, id, volume string) error {
	return m.Store.Delete(ctx, m.responseKey(id, volume))
}

// ListResponses returns the objects of the responses to a request.
func (m Mailbox) ListResponses(ctx context.Context, id string) ([]objstore.Info, error) {
	return m.list(ctx, m.responseKey(id, ""))
}

// Response reads an object that [Mailbox.ListResponses] has returned.
func (m Mailbox) Response(ctx context.Context, o objstore.Info) (*Response, error) {
	return get[Response](ctx, responseFormat, m.Store, o)
}

// Objects returns the objects of the request and of all responses, and no foreign ones.
func (m Mailbox) Objects(ctx context.Context) ([]objstore.Info, error) {
	dir := m.Dir() + "/"
	objects, err := m.list(ctx, dir)
	return slices.DeleteFunc(objects, func(o objstore.Info) bool {
		id, volume, _ := strings.Cut(o.Key[len(dir):], "-")
		isResponse := ValidID(id) && bucket.ValidName(volume)
		return !isResponse && o.Key != m.requestKey()
	}), err
}

// Clear deletes the request and all responses.
func (m Mailbox) Clear(ctx context.Context) error {
	objects, err := m.list(ctx, m.Dir()+"/")
	if err != nil || len(objects) == 0 {
		return err
	}
	var keys []string
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	if err := m.Store.Delete(ctx, keys...); err != nil {
		return fmt.Errorf("delete the objects in %s: %w", m.Dir(), err)
	}
	return nil
}

func (m Mailbox) list(ctx context.Context, prefix string) (all []objstore.Info, err error) {
	err = objstore.EachPage(ctx, m.Store, prefix, func(page []objstore.Info) error {
		all = append(all, page...)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", m.Dir(), err)
	}
	return all, nil
}

func get[T any](ctx context.Context, f bucket.EnvelopeFormat, s *bucket.Bucket, o objstore.Info) (*T, error) {
	v, err := bucket.GetEnvelope(ctx, f, s, o.Key, o.Size, func(b []byte) (*T, error) {
		v := new(T)
		return v, f.Decode(b, v)
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", o.Key, err)
	}
	return v, nil
}
