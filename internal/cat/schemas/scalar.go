package schemas

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/cat"
)

// output is the JSON of one value, which is appended to a line. After the first error, its content is
// undefined, and the decoders stop.
type output struct {
	dst   []byte
	limit int // for the length of dst
	depth int
	err   error
}

func newOutput(dst []byte) output { return output{dst: dst, limit: len(dst) + maxJSONSize} }

func (o *output) fail(err error) {
	if o.err == nil {
		o.err = err
	}
}

// ok reports whether decoding may continue.
func (o *output) ok() bool {
	if len(o.dst) > o.limit {
		o.fail(errTooLarge)
	}
	return o.err == nil
}

func (o *output) raw(text string) { o.dst = append(o.dst, text...) }

// open begins an object or an array.
func (o *output) open(bracket byte) {
	o.depth++
	if o.depth > cat.MaxDepth {
		o.fail(cat.ErrTooDeep)
	}
	o.dst = append(o.dst, bracket)
}

// separate precedes each member or element.
func (o *output) separate() {
	if last := o.dst[len(o.dst)-1]; last != '{' && last != '[' {
		o.dst = append(o.dst, ',')
	}
}

func (o *output) close(bracket byte) {
	o.depth--
	o.dst = append(o.dst, bracket)
}

func (o *output) text(b []byte) {
	var err error
	o.dst, err = cat.AppendString(o.dst, b)
	o.fail(err)
}

func (o *output) base64(b []byte) { o.dst = cat.AppendBase64(o.dst, b) }

func (o *output) integer(n int64) { o.dst = strconv.AppendInt(o.dst, n, 10) }

// float appends the shortest number that identifies a value of 32 or 64 bits. JSON has no number for
// the special values, so they are strings, as in Protobuf's JSON mapping.
func (o *output) float(f float64, size int) {
	switch abs := math.Abs(f); {
	case math.IsNaN(f):
		o.raw(`"NaN"`)
	case math.IsInf(f, 1):
		o.raw(`"Infinity"`)
	case math.IsInf(f, -1):
		o.raw(`"-Infinity"`)
	case abs != 0 && (abs < 1e-6 || abs >= 1e15):
		o.dst = strconv.AppendFloat(o.dst, f, 'e', -1, size)
	default:
		o.dst = strconv.AppendFloat(o.dst, f, 'f', -1, size)
	}
}

// decimal appends a number whose unscaled value is in big-endian two's complement. It is a string,
// because most readers of JSON round a number to a float.
func (o *output) decimal(unscaled []byte, scale int64) {
	if len(unscaled) > maxDecimalSize || scale > maxDecimalSize || scale < -maxDecimalSize {
		o.fail(fmt.Errorf("a decimal has more than %d bytes, or a scale beyond %[1]d", maxDecimalSize))
		return
	}
	var buffer [40]byte
	digits := appendTwosComplement(buffer[:0], unscaled)
	o.raw(`"`)
	if digits[0] == '-' {
		o.raw("-")
		digits = digits[1:]
	}
	switch whole := len(digits) - int(scale); {
	case scale <= 0:
		o.dst = append(o.dst, digits...)
		if digits[0] != '0' {
			o.raw(strings.Repeat("0", int(-scale)))
		}
	case whole > 0:
		o.dst = append(append(o.dst, digits[:whole]...), '.')
		o.dst = append(o.dst, digits[whole:]...)
	default:
		o.raw("0.")
		o.raw(strings.Repeat("0", -whole))
		o.dst = append(o.dst, digits...)
	}
	o.raw(`"`)
}

func appendTwosComplement(dst, b []byte) []byte {
	negative := len(b) > 0 && b[0] >= 0x80
	if len(b) > 16 {
		n := new(big.Int).SetBytes(b)
		if negative {
			n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
		}
		return n.Append(dst, 10)
	}
	var high, low, sign uint64
	if negative { // the magnitude is the complement plus one
		dst = append(dst, '-')
		sign = 1
	}
	for _, c := range b {
		high = high<<8 | low>>56
		low = low<<8 | uint64(c^byte(-sign))
	}
	low, carry := bits.Add64(low, sign, 0)
	high, low = bits.Div64(high+carry, low, 1e19)
	if high == 0 {
		return strconv.AppendUint(dst, low, 10)
	}
	digits := strconv.AppendUint(make([]byte, 0, 19), low, 10)
	dst = append(strconv.AppendUint(dst, high, 10), "0000000000000000000"[len(digits):]...)
	return append(dst, digits...)
}

// timestamp appends a time in UTC as RFC 3339 has it, with a number of fractional digits. zone is "Z",
// or empty for a local time.
func (o *output) timestamp(t time.Time, digits int, zone string) {
	o.raw(`"`)
	o.dst = t.UTC().AppendFormat(o.dst, time.RFC3339)
	o.dst = o.dst[:len(o.dst)-len("Z")]
	o.fraction(t.Nanosecond(), digits)
	o.raw(zone)
	o.raw(`"`)
}

// fraction appends the leading digits of a fraction of a second, with the decimal point.
func (o *output) fraction(nanos, digits int) {
	if digits == 0 {
		return
	}
	point := len(o.dst)
	o.integer(1e9 + int64(nanos))
	o.dst[point] = '.'
	o.dst = o.dst[:point+1+digits]
}

func appendUUID(dst, b []byte) []byte {
	for _, size := range []int{4, 2, 2, 2} {
		dst = append(hex.AppendEncode(dst, b[:size]), '-')
		b = b[size:]
	}
	return hex.AppendEncode(dst, b)
}

// quote returns a name as a JSON string.
func quote(name string) string {
	quoted, _ := cat.AppendString(nil, []byte(strings.ToValidUTF8(name, "?")))
	return string(quoted)
}
