package cat

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Format is how all keys, or all values, are printed.
type Format int

// The formats. Only Auto depends on the content: it is a string for UTF-8, and otherwise base64.
const (
	Auto Format = iota
	String
	Base64
	JSON
	Schema
)

// FormatNames returns the name of each format, indexed by the format.
func FormatNames() []string { return []string{"auto", "string", "base64", "json", "schema"} }

// MaxDepth limits the nesting of Avro and Protobuf. JSON has the limit of encoding/json.
const MaxDepth = 100

var (
	// ErrTooDeep means that a key or a value exceeds [MaxDepth].
	ErrTooDeep = fmt.Errorf("the data is nested more than %d levels deep", MaxDepth)
	// ErrNotUTF8 means that bytes cannot be printed as a string.
	ErrNotUTF8 = errors.New("a string is not valid UTF-8")
	// ErrSchemasUnavailable is wrapped by an error of a [Decoder] that is not the record's fault. It
	// ends all partitions.
	ErrSchemasUnavailable = errors.New("the schemas are unavailable")
)

// Decoder implements the format [Schema] for one topic.
type Decoder interface {
	// Decode appends a field as JSON on one line. It is called in parallel. After an error, the
	// appended bytes are undefined.
	Decode(ctx context.Context, dst []byte, f Field) ([]byte, Origin, error)
}

// Field is a key or a value that is not null.
type Field struct {
	IsKey bool
	Data  []byte
	// SchemaHeader is the value of the record's header that names the field's schema, or nil.
	SchemaHeader []byte
	// HasApicurioHeader is set if the record has a header of Apicurio's serializers for the field.
	HasApicurioHeader bool
}

// Origin identifies the schema with which a field was decoded.
type Origin struct {
	ID      uint32 // valid unless GUID is set
	GUID    string
	Message string // the full name of a Protobuf message; empty for other formats
	// WindowSize is the number of bytes at the end of a key that Kafka Streams has appended.
	WindowSize int
}

// appendFormatted appends a record's line like appendJSON, or only its value if prefix is nil. A
// field that cannot be decoded is in base64, and reason then says why.
func (j *job) appendFormatted(ctx context.Context, dst, prefix []byte, rec *record) (_ []byte, reason, err error) {
	if prefix == nil {
		return j.appendRaw(ctx, dst, rec)
	}
	dst = appendPosition(append(dst, prefix...), rec)
	dst, keyReason := j.appendMembers(ctx, dst, j.KeyFormat, rec.field(true))
	dst, valueReason := j.appendMembers(ctx, append(dst, ','), j.ValueFormat, rec.field(false))
	switch {
	case errors.Is(keyReason, ErrSchemasUnavailable):
		return dst, nil, keyReason
	case errors.Is(valueReason, ErrSchemasUnavailable):
		return dst, nil, valueReason
	case valueReason != nil:
		reason = fmt.Errorf("value: %w", valueReason)
	case keyReason != nil:
		reason = fmt.Errorf("key: %w", keyReason)
	}
	return appendHeaders(dst, rec), reason, nil
}

func (j *job) appendRaw(ctx context.Context, dst []byte, rec *record) (_ []byte, reason, err error) {
	line := dst
	switch {
	case j.ValueFormat == Base64:
		line = base64.StdEncoding.AppendEncode(dst, rec.value)
	case j.ValueFormat != String:
		line, _, reason = j.appendContent(ctx, dst, j.ValueFormat, rec.field(false))
	case utf8.Valid(rec.value):
		line = append(dst, rec.value...)
	default:
		reason = ErrNotUTF8
	}
	if errors.Is(reason, ErrSchemasUnavailable) {
		return dst, nil, reason
	}
	if reason != nil {
		line = base64.StdEncoding.AppendEncode(dst, rec.value)
		reason = fmt.Errorf("value: %w", reason)
	}
	return append(line, '\n'), reason, nil
}

// field returns the key or the value. As in Confluent's Java client, the last header of a name counts.
func (rec *record) field(isKey bool) Field {
	f := Field{IsKey: isKey, Data: rec.value}
	header := "__value_schema_id"
	apicurio := "apicurio.value."
	if isKey {
		f.Data = rec.key
		header = "__key_schema_id"
		apicurio = "apicurio.key."
	}
	for in := (kbin.Reader{Src: rec.headers}); rec.id == nil && len(in.Src) > 0; {
		name := in.VarintBytes()
		value := in.VarintBytes()
		if string(name) == header {
			f.SchemaHeader = value
		}
		if bytes.HasPrefix(name, []byte(apicurio)) {
			f.HasApicurioHeader = true
		}
	}
	return f
}

// appendMembers appends the members of a JSON object that describe a field. With an error, they are
// the field in base64 and that error.
func (j *job) appendMembers(ctx context.Context, dst []byte, format Format, f Field) ([]byte, error) {
	name := "value"
	if f.IsKey {
		name = "key"
	}
	if format == Auto {
		return appendField(dst, name, f.Data), nil
	}
	line, origin, err := j.appendContent(ctx, appendName(dst, name, ""), format, f)
	if err != nil {
		line = appendName(dst, name, "_base64")
		line = append(AppendBase64(line, f.Data), ',')
		line = appendName(line, name, "_error")
		line, _ = AppendString(line, bytes.ToValidUTF8([]byte(err.Error()), []byte("?")))
		return line, err
	}
	if format != Schema {
		return line, nil
	}
	if origin.WindowSize > 0 {
		line = appendName(append(line, ','), name, "_window_base64")
		line = AppendBase64(line, f.Data[len(f.Data)-origin.WindowSize:])
	}
	line = appendName(append(line, ','), name, "_schema_id")
	if f.Data == nil || origin.GUID != "" {
		line = append(line, "null"...)
	} else {
		line = strconv.AppendUint(line, uint64(origin.ID), 10)
	}
	line = appendIfSet(line, name, "_schema_guid", origin.GUID)
	return appendIfSet(line, name, "_message", origin.Message), nil
}

func appendName(dst []byte, name, suffix string) []byte {
	dst = append(append(dst, '"'), name...)
	return append(append(dst, suffix...), `":`...)
}

// appendIfSet appends a further member, whose text needs no escaping.
func appendIfSet(dst []byte, name, suffix, text string) []byte {
	if text == "" {
		return dst
	}
	dst = appendName(append(dst, ','), name, suffix)
	return append(append(append(dst, '"'), text...), '"')
}

// appendContent appends a field as a JSON value, in any format but Auto.
func (j *job) appendContent(ctx context.Context, dst []byte, format Format, f Field) (_ []byte, _ Origin, err error) {
	switch {
	case f.Data == nil:
		dst = append(dst, "null"...)
	case format == Schema:
		return j.Decoder.Decode(ctx, dst, f)
	case format == Base64:
		dst = AppendBase64(dst, f.Data)
	case format == String:
		dst, err = AppendString(dst, f.Data)
	default:
		dst, err = AppendJSON(dst, f.Data)
	}
	return dst, Origin{}, err
}

// AppendBase64 appends bytes as a JSON string in standard base64.
func AppendBase64(dst, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), data), '"')
}

// AppendString appends UTF-8 text as a JSON string.
func AppendString(dst, text []byte) ([]byte, error) {
	if !utf8.Valid(text) {
		return dst, ErrNotUTF8
	}
	return append(appendEscaped(append(dst, '"'), text), '"'), nil
}

// AppendJSON validates a JSON text, and appends it without white space. Numbers keep their digits.
func AppendJSON(dst, text []byte) ([]byte, error) {
	if !utf8.Valid(text) {
		return dst, errors.New("invalid JSON: it is not UTF-8")
	}
	out := bytes.NewBuffer(dst)
	if err := json.Compact(out, text); err != nil {
		return dst, fmt.Errorf("invalid JSON: %w", err)
	}
	return out.Bytes(), nil
}
