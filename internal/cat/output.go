package cat

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"math/bits"
	"slices"
	"strconv"
	"sync"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kbin"
)

// flushSize is the number of bytes from which a partition writes its lines.
const flushSize = 128 << 10

// errCountReached ends all partitions once [Options.Count] records are written.
var errCountReached = errors.New("enough records were written")

// output is the writer that the partitions share.
type output struct {
	limited bool

	mu   sync.Mutex // guards what follows, and is held during a write
	w    io.Writer
	left int64 // the number of records that may follow, if limited
	err  error
}

// write writes whole lines, which end at the given positions, and returns how many it has written.
// It fails with errCountReached once no more are wanted.
func (o *output) write(data []byte, ends []int) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	if o.limited {
		ends = ends[:min(int64(len(ends)), o.left)]
		data = data[:ends[len(ends)-1]]
		o.left -= int64(len(ends))
	}
	_, o.err = o.w.Write(data)
	if o.err == nil && o.limited && o.left == 0 {
		o.err = errCountReached
	}
	return len(ends), o.err
}

// printer takes the records of one partition.
type printer interface {
	add(*record) error
	// flush is called before the partition waits for the store. It may write what was added.
	flush() error
	// finish writes everything. It must be called at the end, also after an error.
	finish() error
}

// newPrinter returns a printer that counts in undecoded what it cannot decode.
func (j *job) newPrinter(ctx context.Context, partition int32, undecoded *Undecoded) printer {
	if j.visit != nil {
		return j.visit
	}
	var prefix []byte
	if !j.Raw {
		prefix = append(appendField([]byte("{"), "topic", []byte(j.Topic)), `,"partition":`...)
		prefix = append(strconv.AppendInt(prefix, int64(partition), 10), `,"offset":`...)
	}
	if j.ValueFormat == Auto && (j.Raw || j.KeyFormat == Auto) {
		return &lines{out: j.out, prefix: prefix}
	}
	return &pipeline{ctx: ctx, job: j, prefix: prefix, undecoded: undecoded}
}

// Visitor receives the records of [Selection.Visit]. The slices are valid only until it returns.
type Visitor func(offset uint64, key, value []byte)

func (v Visitor) add(rec *record) error {
	v(rec.offset, rec.key, rec.value)
	return nil
}

func (Visitor) flush() error  { return nil }
func (Visitor) finish() error { return nil }

// lines is the printer for the format Auto.
type lines struct {
	out    *output
	prefix []byte // of each JSON line; nil for the raw format
	data   []byte
	ends   []int // of each record in data, if the output is limited
}

func (l *lines) add(rec *record) error {
	if l.prefix == nil {
		l.data = append(append(l.data, rec.value...), '\n')
	} else {
		l.data = appendJSON(append(l.data, l.prefix...), rec)
	}
	if l.out.limited {
		l.ends = append(l.ends, len(l.data))
	}
	if len(l.data) < flushSize {
		return nil
	}
	return l.flush()
}

func (l *lines) flush() error {
	_, err := l.out.write(l.data, l.ends)
	l.data = l.data[:0]
	l.ends = l.ends[:0]
	return err
}

func (l *lines) finish() error { return l.flush() }

// appendJSON appends a record's line from the value of its offset on.
func appendJSON(dst []byte, rec *record) []byte {
	return appendHeaders(appendKeyValue(appendPosition(dst, rec), rec.key, rec.value), rec)
}

// appendPosition appends the part of a line from the value of its offset to before its key.
func appendPosition(dst []byte, rec *record) []byte {
	dst = append(strconv.AppendUint(dst, rec.offset, 10), `,"timestamp":`...)
	return append(strconv.AppendInt(dst, rec.timestamp, 10), ',')
}

// appendHeaders appends the part of a line after its value.
func appendHeaders(dst []byte, rec *record) []byte {
	dst = append(dst, `,"headers":[`...)
	if rec.id != nil {
		id := [16]byte(rec.id)
		slices.Reverse(id[:]) // a little-endian number
		dst = append(appendIggyHeaders(dst, rec.headers), `],"id":"`...)
		return append(hex.AppendEncode(dst, id[:]), "\"}\n"...)
	}
	for in := (kbin.Reader{Src: rec.headers}); len(in.Src) > 0; {
		dst = append(appendKeyValue(append(dst, '{'), in.VarintBytes(), in.VarintBytes()), '}')
		if len(in.Src) > 0 {
			dst = append(dst, ',')
		}
	}
	return append(dst, "]}\n"...)
}

func appendKeyValue(dst, key, value []byte) []byte {
	return appendField(append(appendField(dst, "key", key), ','), "value", value)
}

// appendField appends a member of a JSON object. Content that is not UTF-8 is in base64, and its name
// gets a suffix.
func appendField(dst []byte, name string, content []byte) []byte {
	dst = append(append(dst, '"'), name...)
	switch {
	case content == nil:
		return append(dst, `":null`...)
	case utf8.Valid(content):
		return append(appendEscaped(append(dst, `":"`...), content), '"')
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, `_base64":"`...), content), '"')
}

// appendEscaped appends valid UTF-8 as the content of a JSON string.
func appendEscaped(dst, text []byte) []byte {
	const digits = "0123456789abcdef"
	start := 0
	for i := plainPrefix(text); i < len(text); i = start + plainPrefix(text[start:]) {
		dst = append(dst, text[start:i]...)
		start = i + 1
		switch c := text[i]; c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', digits[c>>4], digits[c&15])
		}
	}
	return append(dst, text[start:]...)
}

// plainPrefix returns the number of leading bytes that need no escaping.
func plainPrefix(text []byte) (n int) {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	for ; n+8 <= len(text); n += 8 {
		// Each subtraction sets the high bit of the first byte that is below the subtrahend.
		w := binary.LittleEndian.Uint64(text[n:])
		if found := ((w - ones*' ') | ((w ^ ones*'"') - ones) | ((w ^ ones*'\\') - ones)) &^ w & highBits; found != 0 {
			return n + bits.TrailingZeros64(found)/8
		}
	}
	for n < len(text) && text[n] >= ' ' && text[n] != '"' && text[n] != '\\' {
		n++
	}
	return n
}
