// Package schemas decodes keys and values in Confluent's wire format to JSON, for `tierfs cat`.
//
// Such a field begins with a zero byte and a big-endian schema id of four bytes, or with the byte 1
// and a GUID of sixteen. Protobuf then has the message indexes. That prefix can be in a record header
// instead. The rest is Avro, Protobuf or JSON, as the schema says.
//
//	decoder.go       reads the prefix, and compiles each schema once; foreign.go names other prefixes
//	source.go        resolves references; topic.go and registry.go are the two sources of schemas
//	avro_schema.go   compiles an Avro schema; avro.go decodes with it
//	proto_parse.go   parses a Protobuf schema
//	proto_schema.go  compiles it; proto.go and proto_known.go decode with it
//	scalar.go        writes JSON for both
//
// The values are converted to JSON directly, without building Go values, so that memory is bounded
// by the size of the output.
package schemas

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/tierfs/tierfs/internal/cat"
)

// These limits are in docs/reference/reading.md.
const (
	maxValueSize   = 16 << 20 // of an encoded key or value
	maxJSONSize    = 64 << 20 // of a decoded one
	maxSchemaSize  = 4 << 20  // of a schema with everything that it references
	maxReferences  = 1000     // of a schema, including the indirect ones
	maxDecimalSize = 1000     // in bytes of the unscaled value, and in digits of the scale
	maxNameSize    = 1000     // of the full name of a Protobuf type
	// maxFailures is the number of unusable ids that are remembered. Bytes that only look like the
	// wire format can have another id in each record.
	maxFailures = 1000
)

var (
	errNotFramed = errors.New("the data does not begin with a schema id in Confluent's wire format")
	errTruncated = errors.New("the data ends too early, or has an invalid number")
	errAmbiguous = errors.New("the data fits more than one schema or message that the record can mean; if contexts differ, choose one with --schema-context")
	errTooLarge  = fmt.Errorf("the data has more than %d MiB, or more than %d MiB as JSON", maxValueSize>>20, maxJSONSize>>20)
)

// schemaID is a numeric id, or a GUID.
type schemaID struct {
	number uint32
	guid   [16]byte
	isGUID bool
}

// String returns the number, or the GUID in its usual form.
func (id schemaID) String() string {
	if id.isGUID {
		return string(appendUUID(nil, id.guid[:]))
	}
	return fmt.Sprint(id.number)
}

// splitID returns the schema id at the beginning of data, and the bytes after it.
func splitID(data []byte) (schemaID, []byte, error) {
	switch {
	case len(data) >= 5 && data[0] == 0:
		return schemaID{number: binary.BigEndian.Uint32(data[1:])}, data[5:], nil
	case len(data) >= 17 && data[0] == 1:
		return schemaID{guid: [16]byte(data[1:]), isGUID: true}, data[17:], nil
	}
	return schemaID{}, nil, errNotFramed
}

// payload is what follows a schema id.
type payload struct {
	data []byte
	// If the id is in a header, header is the rest of that, which has Protobuf's message indexes.
	inHeader bool
	header   []byte
}

// codec appends a payload as JSON. It also returns the name of a Protobuf message.
type codec func(dst []byte, p payload) (_ []byte, message string, _ error)

// compiled is the result of looking up an id.
type compiled struct {
	origin     cat.Origin
	candidates []codec // several if the id was reused, or if several contexts have it
	err        error
}

// cacheKey includes the field, because its subject can decide which context has the id.
type cacheKey struct {
	id    schemaID
	isKey bool
}

// Decoder implements [cat.Decoder] for one topic.
type Decoder struct {
	topic string
	cache sync.Map // of *compiled by cacheKey

	mu          sync.Mutex // guards what follows, and is held during a lookup
	source      Source
	failures    int
	unavailable error
}

// NewDecoder returns the decoder of a topic. Decoders that share a source must not run at the same
// time.
func NewDecoder(source Source, topic string) *Decoder { return &Decoder{source: source, topic: topic} }

// Decode implements [cat.Decoder].
func (d *Decoder) Decode(ctx context.Context, dst []byte, f cat.Field) ([]byte, cat.Origin, error) {
	dst, origin, err := d.decode(ctx, dst, f)
	if err != nil {
		err = explain(f, err)
	}
	return dst, origin, err
}

func (d *Decoder) decode(ctx context.Context, dst []byte, f cat.Field) ([]byte, cat.Origin, error) {
	if len(f.Data) > maxValueSize {
		return dst, cat.Origin{}, errTooLarge
	}
	id, p, err := unframe(f)
	if err != nil {
		return dst, cat.Origin{}, err
	}
	c := d.lookup(ctx, cacheKey{id, f.IsKey})
	if c.err != nil {
		return dst, cat.Origin{}, c.err
	}
	origin := c.origin
	line, message, err := unanimous(c.candidates, dst, p)
	if err != nil && f.IsKey && !errors.Is(err, errAmbiguous) && !errors.Is(err, errTooLarge) {
		line, message, origin.WindowSize, err = decodeWindowed(c.candidates, dst, p, err)
	}
	if err != nil {
		return dst, cat.Origin{}, fmt.Errorf("schema %s: %w", id, err)
	}
	origin.Message = message
	return line, origin, nil
}

// decodeWindowed decodes a key to which Kafka Streams has appended a window: a start time, a start time
// and a sequence number, or the end and the start of a session. If none fits, the error is otherwise.
func decodeWindowed(candidates []codec, dst []byte, p payload, otherwise error) ([]byte, string, int, error) {
	var message string
	var windowSize int
	for _, size := range []int{8, 12, 16} {
		end := len(p.data) - size
		if end < 0 || p.data[end] != 0 { // the highest byte of a time in milliseconds
			continue
		}
		key := p
		key.data = p.data[:end]
		line, name, err := unanimous(candidates, dst, key)
		switch {
		case errors.Is(err, errAmbiguous), err == nil && windowSize > 0:
			return dst, "", 0, errAmbiguous
		case err == nil:
			dst, message, windowSize = line, name, size
		}
	}
	if windowSize == 0 {
		return dst, "", 0, otherwise
	}
	return dst, message, windowSize, nil
}

func unframe(f cat.Field) (schemaID, payload, error) {
	if f.SchemaHeader == nil {
		id, rest, err := splitID(f.Data)
		return id, payload{data: rest}, err
	}
	id, rest, err := splitID(f.SchemaHeader)
	if err != nil {
		return id, payload{}, errors.New("the record's header for the schema id is invalid")
	}
	return id, payload{data: f.Data, inHeader: true, header: rest}, nil
}

// unanimous tries each of at least one candidate. The one that the producer used accepts the data,
// so a unanimous result is right.
func unanimous(candidates []codec, dst []byte, p payload) (_ []byte, message string, err error) {
	if len(candidates) == 1 {
		return candidates[0](dst, p)
	}
	var result []byte
	for _, decode := range candidates {
		text, name, failure := decode(nil, p)
		switch {
		case errors.Is(failure, errAmbiguous),
			failure == nil && result != nil && (!bytes.Equal(text, result) || name != message):
			return dst, "", errAmbiguous
		case failure != nil:
			err = failure
		default:
			result = text
			message = name
		}
	}
	if result == nil {
		return dst, "", err
	}
	return append(dst, result...), message, nil
}

func (d *Decoder) lookup(ctx context.Context, key cacheKey) *compiled {
	if c, ok := d.cache.Load(key); ok {
		return c.(*compiled)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if c, ok := d.cache.Load(key); ok {
		return c.(*compiled)
	}
	if d.unavailable != nil {
		return &compiled{err: d.unavailable}
	}
	c := &compiled{origin: cat.Origin{ID: key.id.number}}
	if key.id.isGUID {
		c.origin.GUID = key.id.String()
	}
	c.candidates, c.err = d.compileAll(ctx, key)
	switch {
	case errors.Is(c.err, cat.ErrSchemasUnavailable):
		d.unavailable = c.err
		return c
	case c.err != nil:
		c.err = fmt.Errorf("schema %s: %w", key.id, c.err)
	}
	if errors.As(c.err, new(notFoundError)) {
		d.failures++
		if d.failures > maxFailures {
			return c
		}
	}
	d.cache.Store(key, c)
	return c
}

func (d *Decoder) compileAll(ctx context.Context, key cacheKey) (all []codec, err error) {
	subject := d.topic + "-value"
	if key.isKey {
		subject = d.topic + "-key"
	}
	definitions, err := d.source.byID(ctx, key.id, subject)
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, def := range definitions {
		build, imports, err := prepare(ctx, d.source, def)
		if err != nil {
			return nil, err
		}
		content := fmt.Sprintf("%q %q %q", def.SchemaType, def.Schema, imports)
		if seen[content] {
			continue
		}
		seen[content] = true
		decode, err := build(def.Schema, imports)
		if err != nil {
			return nil, fmt.Errorf("it is invalid: %.300w", err)
		}
		all = append(all, decode)
	}
	return all, nil
}

// compiler compiles the text of a schema of one type.
type compiler func(text string, imports []imported) (codec, error)

// prepare returns the compiler of a schema, and the schemas that the compiler needs.
func prepare(ctx context.Context, source Source, def *definition) (build compiler, imports []imported, err error) {
	if len(def.RuleSet.EncodingRules) > 0 {
		return nil, nil, errors.New("it has encoding rules, such as payload encryption, which tierfs does not apply")
	}
	switch def.SchemaType {
	case "", "AVRO":
		build = compileAvro
	case "PROTOBUF":
		build = compileProto
	case "JSON":
		return func(string, []imported) (codec, error) { return decodeJSON, nil }, nil, nil
	default:
		return nil, nil, fmt.Errorf("it has the unknown type %.40q", def.SchemaType)
	}
	imports, err = resolve(ctx, source, def)
	return build, imports, err
}

// decodeJSON needs no schema, because the data describes itself. Like Confluent's Java deserializer
// by default, it does not validate the data against the schema.
func decodeJSON(dst []byte, p payload) ([]byte, string, error) {
	dst, err := cat.AppendJSON(dst, p.data)
	return dst, "", err
}
