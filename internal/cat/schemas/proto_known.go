package schemas

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	// A schema can import the files of these packages without a reference.
	_ "google.golang.org/genproto/googleapis/type/calendarperiod"
	_ "google.golang.org/genproto/googleapis/type/color"
	_ "google.golang.org/genproto/googleapis/type/date"
	_ "google.golang.org/genproto/googleapis/type/datetime"
	_ "google.golang.org/genproto/googleapis/type/dayofweek"
	_ "google.golang.org/genproto/googleapis/type/decimal"
	_ "google.golang.org/genproto/googleapis/type/expr"
	_ "google.golang.org/genproto/googleapis/type/fraction"
	_ "google.golang.org/genproto/googleapis/type/interval"
	_ "google.golang.org/genproto/googleapis/type/latlng"
	_ "google.golang.org/genproto/googleapis/type/money"
	_ "google.golang.org/genproto/googleapis/type/month"
	_ "google.golang.org/genproto/googleapis/type/phone_number"
	_ "google.golang.org/genproto/googleapis/type/postaladdress"
	_ "google.golang.org/genproto/googleapis/type/quaternion"
	_ "google.golang.org/genproto/googleapis/type/timeofday"
	_ "google.golang.org/protobuf/types/known/anypb"
	_ "google.golang.org/protobuf/types/known/apipb"
	_ "google.golang.org/protobuf/types/known/durationpb"
	_ "google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/fieldmaskpb"
	_ "google.golang.org/protobuf/types/known/sourcecontextpb"
	_ "google.golang.org/protobuf/types/known/structpb"
	_ "google.golang.org/protobuf/types/known/timestamppb"
	_ "google.golang.org/protobuf/types/known/typepb"
	_ "google.golang.org/protobuf/types/known/wrapperspb"
)

const wellKnownPackage = "google.protobuf"

// confluentFiles returns the message types that Confluent's registry has built in, by import path.
func confluentFiles() map[string]string {
	const header = `syntax = "proto3"; package confluent.type; `
	return map[string]string{
		"confluent/type/decimal.proto": header + "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
		"confluent/type/variant.proto": header + "message Variant { bytes metadata = 1; bytes value = 2; }",
		"confluent/meta.proto": `syntax = "proto3"; package confluent;
			message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
			message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }`,
	}
}

// protoStyle says how a message appears in JSON.
type protoStyle int

const (
	asObject    protoStyle = iota
	asField                // the only field, as for a wrapper, a Struct or a ListValue
	asSetField             // the field that is set, as for a Value
	asTimestamp            // a string
	asDuration             // a string
	asDecimal              // a string
	asAny
)

// styleOf checks the fields as well as the name, because a schema can define any name itself.
func styleOf(m *protoMessage) protoStyle {
	if pkg := m.name.Parent(); pkg != wellKnownPackage && pkg != "confluent.type" {
		return asObject
	}
	signature := string(m.name)
	for _, f := range m.fields {
		signature += " " + f.kind.String()
	}
	switch name := string(m.name.Name()); {
	case signature == "google.protobuf.Timestamp int64 int32":
		return asTimestamp
	case signature == "google.protobuf.Duration int64 int32":
		return asDuration
	case signature == "google.protobuf.Any string bytes":
		return asAny
	case signature == "confluent.type.Decimal bytes uint32 int32":
		return asDecimal
	case signature == "google.protobuf.Value enum double string bool message message":
		return asSetField
	case len(m.fields) == 1 && (name == "Struct" || strings.HasSuffix(name, "Value")):
		return asField
	}
	return asObject
}

// special appends a message whose style is not asObject. values are its fields.
func (r *protoReader) special(m *protoMessage, values []wireValue) {
	if len(values) > 0 && values[len(values)-1].field == len(m.fields) {
		r.fail(fmt.Errorf("a %s has an unknown field", m.name))
		return
	}
	var last [3]wireValue // of the first fields
	for _, v := range values {
		if v.field < len(last) {
			last[v.field] = v
		}
	}
	switch m.style {
	case asField:
		r.field(&m.fields[0], values)
	case asSetField:
		if len(values) == 0 {
			r.raw("null")
		} else {
			r.field(&m.fields[values[0].field], values)
		}
	case asTimestamp:
		r.protoTimestamp(int64(last[0].number), int(int32(last[1].number)))
	case asDuration:
		r.duration(int64(last[0].number), int(int32(last[1].number)))
	case asDecimal:
		r.decimal(last[0].bytes, int64(int32(last[2].number)))
	case asAny:
		r.packedMessage(last[0].bytes, last[1].bytes)
	}
}

// fractionDigits returns the 0, 3, 6 or 9 digits that nanoseconds need.
func fractionDigits(nanos int) int {
	digits := 9
	for ; digits > 0 && nanos%1000 == 0; nanos /= 1000 {
		digits -= 3
	}
	return digits
}

// protoTimestamp accepts years beyond 9999, which producers write although Protobuf forbids them.
func (r *protoReader) protoTimestamp(seconds int64, nanos int) {
	if nanos < 0 || nanos >= 1e9 || seconds > 1<<60 || seconds < -1<<60 {
		r.fail(errors.New("a timestamp is out of range"))
		return
	}
	r.timestamp(time.Unix(seconds, int64(nanos)), fractionDigits(nanos), "Z")
}

func (r *protoReader) duration(seconds int64, nanos int) {
	signsDiffer := (seconds > 0 && nanos < 0) || (seconds < 0 && nanos > 0)
	if nanos <= -1e9 || nanos >= 1e9 || signsDiffer {
		r.fail(errors.New("a duration is out of range"))
		return
	}
	r.raw(`"`)
	if seconds == 0 && nanos < 0 {
		r.raw("-")
	}
	r.integer(seconds)
	r.fraction(max(nanos, -nanos), fractionDigits(nanos))
	r.raw(`s"`)
}

// packedMessage appends an Any. Its content stays encoded if the schema does not have its type.
func (r *protoReader) packedMessage(typeURL, content []byte) {
	name := string(typeURL)
	m := r.schema.messages[protoreflect.FullName(name[strings.LastIndexByte(name, '/')+1:])]
	r.open('{')
	r.raw(`"@type":`)
	r.text(typeURL)
	switch {
	case m == nil:
		r.raw("," + unknownMember)
		r.base64(content)
	case m.style == asObject:
		mark := len(r.stack)
		r.scan(m, content)
		r.members(m, r.ordered(m, mark))
		r.stack = r.stack[:mark]
	default:
		r.raw(`,"value":`)
		r.message(m, wireValue{bytes: content})
	}
	r.close('}')
}
