package schemas

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierfs/tierfs/internal/cat"
)

// ForeignFormatError names the other registry from whose serializer a field seems to come.
type ForeignFormatError string

func (e ForeignFormatError) Error() string {
	return "the data is probably in the format of " + string(e) + ", which tierfs does not decode"
}

// explain adds the likely format of a field to the reason why it was not decoded.
func explain(f cat.Field, reason error) error {
	var format ForeignFormatError
	switch data := f.Data; {
	case f.SchemaHeader != nil, errors.Is(reason, cat.ErrSchemasUnavailable):
		return reason
	case f.HasApicurioHeader:
		format = "Apicurio Registry (with the id in a header)"
	case len(data) >= 9 && bytes.HasPrefix(data, make([]byte, 5)): // Confluent's ids begin at 1
		format = "Apicurio Registry (with an id of 8 bytes)"
	case len(data) > 5 && data[0] == 0 && beginsWithName(data[5:]):
		format = "Apicurio Registry (with the name of a Protobuf message)"
	case len(data) >= 18 && data[0] == 3 && (data[1] == 0 || data[1] == 5): // version, compression and UUID
		format = "AWS Glue Schema Registry"
	default:
		return reason
	}
	return fmt.Errorf("%w; %w", reason, format)
}

// beginsWithName reports whether data begins with a length-delimited message that has only a name.
func beginsWithName(data []byte) bool {
	message, _ := protowire.ConsumeBytes(data)
	field, hasTag := bytes.CutPrefix(message, []byte{0x0a})
	name, size := protowire.ConsumeBytes(field)
	return hasTag && size == len(field) && protoreflect.FullName(name).IsValid()
}
