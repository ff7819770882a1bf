package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxItems is the number of topics, partitions and other array elements that a request may have.
	// Each of them costs far more memory in the response than in the request.
	maxItems = 1 << 16
	// decodedFactor is the memory that a request is assumed to need, as a multiple of its size.
	decodedFactor = 8
	// A request above largeRequest bytes is decoded while no other such one is. Until its elements are
	// counted, it can take far more memory than decodedFactor allows for.
	largeRequest = 16 << 10
	// maxFlexibleSize is the size of the largest request in a version with tagged fields. Each element
	// with such a field gets a map, which takes about 80 times its bytes in the request.
	maxFlexibleSize = 512 << 10
	// encodedFactor allows for a response that exists both as a value and encoded, or whose batches
	// fill only half of their buffers.
	encodedFactor = 2
)

// Call is one request.
type Call struct {
	// Request refers to the bytes from the network. A handler copies what it keeps of them.
	Request  kmsg.Request
	ClientID string
	// Sent, if a handler sets it, is called after the response was written. Until then, the handler
	// must not reuse the memory of the response's batches.
	Sent func()

	correlationID     int32
	request, response reservation
}

// ReleaseRequest frees the request's memory. A handler calls it before it waits for the requests of
// other clients, which may need that memory. It must not use the request afterwards.
func (c *Call) ReleaseRequest() {
	c.Request = nil
	c.request.keep(0)
}

// Reserve waits for the memory of a response with at least least bytes, and returns how many bytes up to
// most the response may have. That number shrinks while other responses use the memory. Reserve gives
// up an earlier reservation first.
func (c *Call) Reserve(ctx context.Context, least, most int64) (int64, error) {
	c.response.keep(0)
	size := max(least, min(most, c.response.of.share()/encodedFactor))

	alone := min(most, c.response.of.total/soleDivisor/encodedFactor)
	if alone > size && c.response.takeIfAlone(alone*encodedFactor) {
		return alone, nil
	}
	return size, c.response.replace(ctx, size*encodedFactor)
}

// Keep reduces the reservation to that of a response with size bytes.
func (c *Call) Keep(size int64) { c.response.keep(size * encodedFactor) }

type header struct {
	key           kmsg.Key
	version       int16
	correlationID int32
	clientID      string
}

// parseHeader returns the bytes after the header, which begin with its tagged fields if it has any.
func parseHeader(frame []byte) (h header, rest []byte, err error) {
	in := kbin.Reader{Src: frame}
	h = header{key: kmsg.Key(in.Int16()), version: in.Int16(), correlationID: in.Int32()}
	if id := in.NullableString(); id != nil {
		h.clientID = *id
	}
	if !in.Ok() {
		return h, nil, errors.New("a request ends inside its header")
	}
	return h, in.Src, nil
}

// decode decodes a request of a supported kind. Package kmsg refuses an array that is longer than the
// remaining bytes, so its allocations are in proportion to the request's size.
func (s *Server) decode(h header, body []byte) (kmsg.Request, error) {
	request := h.key.Request()
	request.SetVersion(h.version)
	if request.IsFlexible() && len(body) > maxFlexibleSize {
		return nil, fmt.Errorf("it has %d bytes, and the limit is %d", len(body), maxFlexibleSize)
	}

	if len(body) > largeRequest {
		s.decoding.Lock()
		defer s.decoding.Unlock()
	}

	in := kbin.Reader{Src: body}
	if request.IsFlexible() {
		kmsg.SkipTags(&in)
	}
	if !in.Ok() {
		return nil, kbin.ErrNotEnoughData
	}
	if err := request.ReadFrom(in.Src); err != nil {
		return nil, err
	}

	if items, _ := measure(reflect.ValueOf(request)); items > maxItems {
		return nil, fmt.Errorf("it has %d array elements, and the limit is %d", items, maxItems)
	}
	return request, nil
}

// encode returns a response with its size and header. It first waits for the memory, unless the handler
// has reserved it.
func (c *Call) encode(ctx context.Context, response kmsg.Response) (parts net.Buffers, _ error) {
	const sizeAndHeader = 4 + 4 + 1
	_, size := measure(reflect.ValueOf(response))
	size += sizeAndHeader
	if size > c.response.size {
		if err := c.response.replace(ctx, size); err != nil {
			return nil, err
		}
	}

	header := kbin.AppendInt32(make([]byte, 4), c.correlationID)
	// A client must be able to read the header of ApiVersions before it knows any version.
	if response.IsFlexible() && response.Key() != int16(kmsg.ApiVersions) {
		header = append(header, 0) // no tagged fields
	}

	if fetch, ok := response.(*kmsg.FetchResponse); ok {
		parts = appendFetch(header, fetch)
	} else {
		parts = net.Buffers{response.AppendTo(slices.Grow(header, int(size)))}
		c.response.keep(size)
	}

	length := -4 // without the size itself
	for _, part := range parts {
		length += len(part)
	}
	binary.BigEndian.PutUint32(parts[0], uint32(length))
	return parts, nil
}

// measure returns the number of array elements in a message, and about an upper bound of its size.
func measure(v reflect.Value) (items, size int64) {
	const lengthSize = 5
	add := func(part reflect.Value) {
		partItems, partSize := measure(part)
		items += partItems
		size += partSize
	}

	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return 0, lengthSize
		}
		return measure(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() { // v.Fields would allocate for each field
			add(v.Field(i))
		}
		return items, size
	case reflect.String:
		return 0, lengthSize + int64(v.Len())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return 0, lengthSize + int64(v.Len())
		}
		for i := range v.Len() {
			add(v.Index(i))
		}
		return items + int64(v.Len()), size + lengthSize
	case reflect.Map: // unknown tagged fields
		return int64(v.Len()), lengthSize
	default:
		return 0, int64(v.Type().Size())
	}
}
