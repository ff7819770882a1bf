package schemas

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierfs/tierfs/internal/cat"
)

const (
	// unknownMember has the encoded fields that a message type does not declare, in base64.
	unknownMember = `"@unknown":`
	// maxWireValues limits the fields of a message together with those of the messages around it. A
	// packed list counts once.
	maxWireValues = 1 << 20
)

var errMessageIndexes = errors.New("the message indexes name no message of the schema")

// wireValue is one occurrence of a field.
type wireValue struct {
	field  int    // the index in protoMessage.fields; their number for an unknown field
	number uint64 // unless the wire type has bytes
	bytes  []byte // the content; with the tag for an unknown field
	packed bool
}

// protoReader converts Protobuf's binary encoding to JSON.
type protoReader struct {
	output
	schema *protoSchema
	stack  []wireValue // the fields of the messages that are being converted
	calls  int         // the depth of the recursion, which well-known types reach without brackets
}

// stacks has the memory for protoReader.stack.
var stacks = sync.Pool{New: func() any { return new([]wireValue) }}

// decode is a codec. It reads the message indexes, which are the position of a message at each level
// of nesting.
func (s *protoSchema) decode(dst []byte, p payload) (_ []byte, message string, err error) {
	prefix := &p.data
	if p.inHeader {
		prefix = &p.header
	}
	indexes, rest, err := new(sr.ConfluentHeader).DecodeIndex(*prefix, cat.MaxDepth)
	*prefix = rest
	candidates := s.root.find(make([]codec, 0, 1), indexes)
	if err != nil || len(candidates) == 0 {
		return dst, "", errMessageIndexes
	}
	return unanimous(candidates, dst, p)
}

// find appends the codec of each message that indexes can mean. Confluent's Python client counts the
// entry types of maps among the nested messages, and its Java client does not. A registry may reorder
// a schema's text, so any number of the entry types may have preceded the message.
func (m *protoMessage) find(found []codec, indexes []int) []codec {
	if len(indexes) == 0 {
		return append(found, m.decode)
	}
	for i := max(0, indexes[0]-m.entries); i <= indexes[0] && i < len(m.nested); i++ {
		found = m.nested[i].find(found, indexes[1:])
	}
	return found
}

func (s *protoSchema) codec(m *protoMessage) codec {
	return func(dst []byte, p payload) ([]byte, string, error) {
		stack := stacks.Get().(*[]wireValue)
		defer stacks.Put(stack)
		r := protoReader{output: newOutput(dst), schema: s, stack: (*stack)[:0]}
		r.message(m, wireValue{bytes: p.data})
		r.ok()
		*stack = r.stack
		return r.dst, string(m.name), r.err
	}
}

// wireType returns how one value of a kind is encoded.
func wireType(kind protoreflect.Kind) protowire.Type {
	switch kind {
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return protowire.Fixed32Type
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return protowire.Fixed64Type
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	}
	return protowire.VarintType
}

// consume returns the value at the beginning of data and its size, which is negative after an error.
func consume(data []byte, number protowire.Number, typ protowire.Type) (v wireValue, size int) {
	switch typ {
	case protowire.VarintType:
		v.number, size = protowire.ConsumeVarint(data)
	case protowire.Fixed32Type:
		var n uint32
		n, size = protowire.ConsumeFixed32(data)
		v.number = uint64(n)
	case protowire.Fixed64Type:
		v.number, size = protowire.ConsumeFixed64(data)
	case protowire.BytesType:
		v.bytes, size = protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		v.bytes, size = protowire.ConsumeGroup(number, data)
	default:
		size = -1
	}
	return v, size
}

// scan pushes the fields of an encoded message onto the stack.
func (r *protoReader) scan(m *protoMessage, data []byte) {
	for len(data) > 0 && r.err == nil {
		number, typ, tagSize := protowire.ConsumeTag(data)
		v, size := consume(data[max(tagSize, 0):], number, typ)
		if tagSize < 0 || size < 0 || number > protowire.MaxValidNumber {
			r.fail(errTruncated)
			return
		}
		index := int(number) - 1 // as in most messages
		known := index < len(m.fields) && m.fields[index].number == number
		if !known {
			index, known = m.index[number]
		}
		v.field = index
		switch {
		case !known:
			v = wireValue{field: len(m.fields), bytes: data[:tagSize+size]}
		case typ == wireType(m.fields[index].kind), typ == protowire.StartGroupType && m.fields[index].message != nil:
		case typ == protowire.BytesType && m.fields[index].repeated:
			v.packed = true
		default:
			r.fail(fmt.Errorf("the field %d of %s is encoded as another type", number, m.name))
		}
		if len(r.stack) == maxWireValues {
			r.fail(fmt.Errorf("a message has more than %d fields and elements", maxWireValues))
		}
		r.stack = append(r.stack, v)
		data = data[tagSize+size:]
	}
}

// ordered returns the values from a position of the stack on, ordered by their fields. It removes
// those that a later member of their oneof replaces.
func (r *protoReader) ordered(m *protoMessage, mark int) []wireValue {
	values := r.stack[mark:]
	if m.oneofs > 0 {
		values = dropReplaced(m, values)
	}
	byField := func(a, b wireValue) int { return cmp.Compare(a.field, b.field) }
	if !slices.IsSortedFunc(values, byField) {
		slices.SortStableFunc(values, byField)
	}
	return values
}

func dropReplaced(m *protoMessage, values []wireValue) []wireValue {
	const none, closed = 0, -1
	winners := make([]int, m.oneofs) // one more than the index of the field, from the end on
	kept := len(values)
	for _, v := range slices.Backward(values) {
		if v.field < len(m.fields) && m.fields[v.field].oneof >= 0 {
			winner := &winners[m.fields[v.field].oneof]
			if *winner != none && *winner != v.field+1 {
				*winner = closed
				continue
			}
			*winner = v.field + 1
		}
		kept--
		values[kept] = v
	}
	return values[kept:]
}

// message appends a message. Its parts are merged, as Protobuf requires if a field occurs again.
func (r *protoReader) message(m *protoMessage, parts ...wireValue) {
	mark := len(r.stack)
	r.calls++
	if r.calls > 2*cat.MaxDepth+1 {
		r.fail(cat.ErrTooDeep)
	}
	for _, part := range parts {
		r.scan(m, part.bytes)
	}
	switch values := r.ordered(m, mark); {
	case !r.ok():
	case m.style == asObject:
		r.open('{')
		r.members(m, values)
		r.close('}')
	default:
		r.special(m, values)
	}
	r.calls--
	r.stack = r.stack[:mark]
}

// splitField splits ordered values after those of a field.
func splitField(values []wireValue, field int) (own, rest []wireValue) {
	n := 0
	for n < len(values) && values[n].field == field {
		n++
	}
	return values[:n], values[n:]
}

// members appends every field of a message, so that all its records have the same shape.
func (r *protoReader) members(m *protoMessage, values []wireValue) {
	for i := 0; i < len(m.fields) && r.ok(); i++ {
		var own []wireValue
		own, values = splitField(values, i)
		r.separate()
		r.raw(m.fields[i].name)
		r.raw(":")
		r.field(&m.fields[i], own)
	}
	if len(values) > 0 {
		var unknown []byte
		for _, v := range values {
			unknown = append(unknown, v.bytes...)
		}
		r.separate()
		r.raw(unknownMember)
		r.base64(unknown)
	}
}

func (r *protoReader) field(f *protoField, values []wireValue) {
	switch {
	case f.repeated && f.message != nil && f.message.isMap:
		r.mapField(f.message, values)
	case f.repeated:
		r.open('[')
		for i := 0; i < len(values) && r.ok(); i++ {
			r.elements(f, values[i])
		}
		r.close(']')
	case len(values) == 0 && f.nullable:
		r.raw("null")
	case f.message != nil:
		r.message(f.message, values...)
	case len(values) == 0:
		r.scalar(f, f.unset)
	default:
		r.scalar(f, values[len(values)-1])
	}
}

// elements appends one element of a list, or all of a packed run.
func (r *protoReader) elements(f *protoField, v wireValue) {
	switch {
	case f.message != nil:
		r.separate()
		r.message(f.message, v)
	case !v.packed:
		r.separate()
		r.scalar(f, v)
	}
	for data := v.bytes; v.packed && len(data) > 0 && r.ok(); {
		element, size := consume(data, 0, wireType(f.kind))
		if size < 0 {
			r.fail(errTruncated)
			return
		}
		r.separate()
		r.scalar(f, element)
		data = data[size:]
	}
}

// member has the positions of a map's entry in the JSON of the map.
type member struct{ start, colon, end int }

// mapField appends a map. Of several entries with the same key, the last one counts.
func (r *protoReader) mapField(entry *protoMessage, entries []wireValue) {
	r.open('{')
	begin := len(r.dst)
	members := make([]member, 0, 16)
	for i := 0; i < len(entries) && r.ok(); i++ {
		mark := len(r.stack)
		r.separate()
		start := len(r.dst) - begin
		value := r.mapKey(entry, entries[i])
		colon := len(r.dst) - begin
		r.raw(":")
		r.field(&entry.fields[1], value)
		r.stack = r.stack[:mark]
		members = append(members, member{start, colon, len(r.dst) - begin})
	}
	text := r.dst[begin:]
	byKey := func(a, b member) int { return bytes.Compare(text[a.start:a.colon], text[b.start:b.colon]) }
	slices.SortFunc(members, func(a, b member) int { return cmp.Or(byKey(a, b), b.start-a.start) })
	kept := slices.CompactFunc(members, func(a, b member) bool { return byKey(a, b) == 0 })
	if len(kept) < len(members) {
		r.dst = r.dst[:begin]
		written := slices.Clone(text)
		for _, one := range kept {
			r.separate()
			r.dst = append(r.dst, written[one.start:one.end]...)
		}
	}
	r.close('}')
}

// mapKey appends the key of an entry as a string, and leaves its value on the stack.
func (r *protoReader) mapKey(entry *protoMessage, v wireValue) (value []wireValue) {
	mark := len(r.stack)
	r.scan(entry, v.bytes)
	key, rest := splitField(r.ordered(entry, mark), 0)
	value, unknown := splitField(rest, 1)
	if len(unknown) > 0 {
		r.fail(errors.New("an entry of a map has an unknown field"))
	}
	start := len(r.dst)
	r.field(&entry.fields[0], key)
	if r.err == nil && r.dst[start] != '"' {
		r.dst = append(slices.Insert(r.dst, start, '"'), '"')
	}
	return value
}

// scalar follows Protobuf's JSON mapping, in which an integer of 64 bits is a string.
func (r *protoReader) scalar(f *protoField, v wireValue) {
	switch f.kind {
	case protoreflect.BoolKind:
		r.dst = strconv.AppendBool(r.dst, v.number != 0)
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		r.integer(int64(int32(v.number)))
	case protoreflect.Sint32Kind:
		r.integer(protowire.DecodeZigZag(v.number & math.MaxUint32))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		r.integer(int64(uint32(v.number)))
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		r.dst = append(strconv.AppendInt(append(r.dst, '"'), int64(v.number), 10), '"')
	case protoreflect.Sint64Kind:
		r.dst = append(strconv.AppendInt(append(r.dst, '"'), protowire.DecodeZigZag(v.number), 10), '"')
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		r.dst = append(strconv.AppendUint(append(r.dst, '"'), v.number, 10), '"')
	case protoreflect.FloatKind:
		r.float(float64(math.Float32frombits(uint32(v.number))), 32)
	case protoreflect.DoubleKind:
		r.float(math.Float64frombits(v.number), 64)
	case protoreflect.StringKind:
		r.text(v.bytes)
	case protoreflect.BytesKind:
		r.base64(v.bytes)
	case protoreflect.EnumKind:
		if name, ok := f.enum[int32(v.number)]; ok {
			r.raw(name)
		} else {
			r.integer(int64(int32(v.number)))
		}
	default:
		r.fail(fmt.Errorf("the field %s has no type", f.name))
	}
}
