package schemas

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// avroReader converts Avro's binary encoding to JSON.
type avroReader struct {
	output
	src []byte
}

// decode is a codec.
func (t *avroType) decode(dst []byte, p payload) ([]byte, string, error) {
	r := avroReader{output: newOutput(dst), src: p.data}
	if t.kind == "bytes" { // Confluent's serializers write it without a length
		r.bytes(t, r.take(int64(len(r.src))))
	} else {
		r.value(t)
	}
	if r.ok() && len(r.src) > 0 {
		r.fail(errors.New("more data follows the value"))
	}
	return r.dst, "", r.err
}

func (r *avroReader) long() int64 {
	n, size := binary.Varint(r.src)
	if size <= 0 {
		r.fail(errTruncated)
		return 0
	}
	r.src = r.src[size:]
	return n
}

// take returns the next n bytes, or nil after an error.
func (r *avroReader) take(n int64) []byte {
	if n < 0 || n > int64(len(r.src)) {
		r.fail(errTruncated)
		return nil
	}
	b := r.src[:n]
	r.src = r.src[n:]
	return b
}

// index reads a position among n symbols or branches.
func (r *avroReader) index(n int) (i int, ok bool) {
	value := r.long()
	if value < 0 || value >= int64(n) {
		r.fail(fmt.Errorf("an enum or a union has no index %d", value))
	}
	return int(value), r.err == nil
}

func (r *avroReader) value(t *avroType) {
	if !r.ok() {
		return
	}
	switch t.kind {
	case "null":
		r.raw("null")
	case "boolean":
		r.boolean(r.take(1))
	case "int", "long":
		r.number(t, r.long())
	case "float":
		if b := r.take(4); b != nil {
			r.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case "double":
		if b := r.take(8); b != nil {
			r.float(math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case "string":
		r.text(r.take(r.long()))
	case "bytes":
		r.bytes(t, r.take(r.long()))
	case "fixed":
		r.bytes(t, r.take(int64(t.size)))
	case "enum":
		if i, ok := r.index(len(t.names)); ok {
			r.raw(t.names[i])
		}
	case "union":
		r.union(t)
	case "record":
		r.open('{')
		for i := 0; i < len(t.children) && r.err == nil; i++ {
			r.separate()
			r.raw(t.names[i])
			r.raw(":")
			r.value(t.children[i])
		}
		r.close('}')
	case "array":
		r.open('[')
		r.blocks(t)
		r.close(']')
	case "map":
		r.open('{')
		r.blocks(t)
		r.close('}')
	}
}

func (r *avroReader) boolean(b []byte) {
	switch string(b) {
	case "\x00":
		r.raw("false")
	case "\x01":
		r.raw("true")
	default:
		r.fail(errors.New("a boolean is neither 0 nor 1"))
	}
}

// union names the branch unless the value shows it.
func (r *avroReader) union(t *avroType) {
	i, ok := r.index(len(t.children))
	if !ok {
		return
	}
	branch := t.children[i]
	if !t.tagged || branch.kind == "null" {
		r.value(branch)
		return
	}
	r.open('{')
	r.raw(branch.label)
	r.raw(":")
	r.value(branch)
	r.close('}')
}

// blocks reads the elements of an array or a map.
func (r *avroReader) blocks(t *avroType) {
	for count := r.long(); count != 0 && r.ok(); count = r.long() {
		if count > maxValueSize || count < -maxValueSize {
			r.fail(errTooLarge)
		}
		if count < 0 { // the block's size in bytes follows
			count = -count
			r.long()
		}
		for ; count > 0 && r.err == nil; count-- {
			r.separate()
			if t.kind == "map" {
				r.text(r.take(r.long()))
				r.raw(":")
			}
			r.value(t.children[0])
		}
	}
}

// number appends an int or a long. As the specification requires, a logical type that is unknown or
// does not suit the kind is ignored.
func (r *avroReader) number(t *avroType, n int64) {
	if t.kind == "int" {
		r.int32(t, n)
		return
	}
	switch t.logical {
	case "time-micros":
		r.timeOfDay(n, time.Microsecond, 6)
	case "timestamp-millis":
		r.timestamp(time.UnixMilli(n), 3, "Z")
	case "timestamp-micros":
		r.timestamp(time.UnixMicro(n), 6, "Z")
	case "timestamp-nanos":
		r.timestamp(time.Unix(0, n), 9, "Z")
	case "local-timestamp-millis":
		r.timestamp(time.UnixMilli(n), 3, "")
	case "local-timestamp-micros":
		r.timestamp(time.UnixMicro(n), 6, "")
	case "local-timestamp-nanos":
		r.timestamp(time.Unix(0, n), 9, "")
	default:
		r.integer(n)
	}
}

func (r *avroReader) int32(t *avroType, n int64) {
	const secondsPerDay = 24 * 60 * 60
	switch {
	case n != int64(int32(n)):
		r.fail(fmt.Errorf("an int has the value %d", n))
	case t.logical == "date":
		r.dst = time.Unix(n*secondsPerDay, 0).UTC().AppendFormat(r.dst, `"2006-01-02"`)
	case t.logical == "time-millis":
		r.timeOfDay(n, time.Millisecond, 3)
	default:
		r.integer(n)
	}
}

// timeOfDay accepts 24:00:00, which databases have.
func (r *avroReader) timeOfDay(n int64, unit time.Duration, digits int) {
	if n < 0 || n > int64(24*time.Hour/unit) {
		r.fail(fmt.Errorf("a time of day has the value %d", n))
		return
	}
	d := time.Duration(n) * unit
	r.dst = fmt.Appendf(r.dst, `"%02d:%02d:%02d`, d/time.Hour, d/time.Minute%60, d/time.Second%60)
	r.fraction(int(d%time.Second), digits)
	r.raw(`"`)
}

// bytes appends a value of the kind bytes or fixed.
func (r *avroReader) bytes(t *avroType, b []byte) {
	switch le := binary.LittleEndian; {
	case r.err != nil:
	case t.logical == avroDecimal:
		r.decimal(b, t.scale)
	case t.logical == "big-decimal" && t.kind == "bytes": // the unscaled value as bytes, and the scale
		rest := r.src
		r.src = b
		unscaled := r.take(r.long())
		r.decimal(unscaled, r.long())
		if len(r.src) > 0 {
			r.fail(errors.New("more data follows a decimal"))
		}
		r.src = rest
	case t.logical == "uuid" && t.kind == "fixed" && t.size == 16:
		r.dst = append(appendUUID(append(r.dst, '"'), b), '"')
	case t.logical == "duration" && t.kind == "fixed" && t.size == 12:
		r.dst = fmt.Appendf(r.dst, `{"months":%d,"days":%d,"milliseconds":%d}`, le.Uint32(b), le.Uint32(b[4:]), le.Uint32(b[8:]))
	default:
		r.base64(b)
	}
}
