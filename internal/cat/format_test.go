package cat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// decoderFunc is a Decoder that gives every field the schema id 7.
type decoderFunc func(dst []byte, f Field) ([]byte, error)

func (d decoderFunc) Decode(_ context.Context, dst []byte, f Field) ([]byte, Origin, error) {
	dst, err := d(dst, f)
	return dst, Origin{ID: 7}, err
}

// bucketWith returns a bucket whose partition t-0 has one segment with these batches.
func bucketWith(t *testing.T, batches ...[]byte) *catalogtest.Bucket {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, time.Hour)
	upload(r.Log("t-0"), 0, bytes.Join(batches, nil))
	r.PutManifests()
	return b
}

func TestFormats(t *testing.T) {
	headers := []kmsg.Header{header("__value_schema_id", []byte("1")), header("__value_schema_id", []byte("2"))}
	b := bucketWith(t, encode(0, 3, 0, -1, []writtenRecord{
		{offset: 0, key: []byte("k"), value: []byte("[ 1.10,\n2 ]"), headers: headers}, {offset: 1}, {offset: 2, value: []byte{}}, {offset: 3, value: []byte{0xff}},
	}))
	decoder := decoderFunc(func(dst []byte, f Field) ([]byte, error) {
		if bytes.Contains(f.Data, []byte{0xff}) {
			return append(dst, "partial"...), errors.New(`"bad"`)
		}
		return fmt.Appendf(dst, `"%t/%s"`, f.IsKey, f.SchemaHeader), nil
	})
	for _, tc := range []struct {
		options   Options
		undecoded int64
		want      []string
	}{
		{Options{ValueFormat: String}, 1, []string{`"key":"k","value":"[ 1.10,\n2 ]"`, `"key":null,"value":null`, `"key":null,"value":""`,
			`"key":null,"value_base64":"/w==","value_error":"a string is not valid UTF-8"`}},
		{Options{KeyFormat: Base64, ValueFormat: Base64}, 0, []string{`"key":"aw==","value":"WyAxLjEwLAoyIF0="`, `"key":null,"value":null`,
			`"key":null,"value":""`, `"key":null,"value":"/w=="`}},
		{Options{ValueFormat: JSON, Count: 2}, 0, []string{`"key":"k","value":[1.10,2]`, `"key":null,"value":null`}},
		{Options{KeyFormat: JSON, Count: 1}, 1, []string{
			`"key_base64":"aw==","key_error":"invalid JSON: invalid character 'k' looking for beginning of value","value":"[ 1.10,\n2 ]"`}},
		{Options{KeyFormat: Schema, ValueFormat: Schema}, 1, []string{
			`"key":"true/","key_schema_id":7,"value":"false/2","value_schema_id":7`,
			`"key":null,"key_schema_id":null,"value":null,"value_schema_id":null`,
			`"key":null,"key_schema_id":null,"value":"false/","value_schema_id":7`,
			`"key":null,"key_schema_id":null,"value_base64":"/w==","value_error":"\"bad\""`}},
		{Options{Raw: true, ValueFormat: JSON}, 2, []string{`[1.10,2]`, `null`, ``, `/w==`}},
		{Options{Raw: true, ValueFormat: Base64}, 0, []string{`WyAxLjEwLAoyIF0=`, ``, ``, `/w==`}},
		{Options{Raw: true, ValueFormat: String}, 1, []string{`[ 1.10,`, `2 ]`, ``, ``, `/w==`}},
	} {
		var out strings.Builder
		tc.options.Decoder = decoder
		r := must(writeTopic(t.Context(), &out, options(b, tc.options)))
		got := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		for i := range got {
			if !tc.options.Raw {
				got[i] = got[i][strings.Index(got[i], `"key`):strings.Index(got[i], `,"headers"`)]
			}
		}
		if u := r.Partitions[0].Undecoded; fmt.Sprintf("%q", got) != fmt.Sprintf("%q", tc.want) || u.Records != tc.undecoded || r.Complete() != (u.Records == 0) {
			t.Errorf("%+v: got %+v and\n%s", tc.options, u, &out)
		}
	}
}

func TestJSONDepth(t *testing.T) {
	for depth, valid := range map[int]bool{10_000: true, 10_001: false} {
		if _, err := AppendJSON(nil, []byte(strings.Repeat("[", depth)+strings.Repeat("]", depth))); (err == nil) != valid {
			t.Errorf("depth %d: %v", depth, err)
		}
	}
}

func TestPipelineDropsLargeBuffers(t *testing.T) {
	for size, idle := range map[int]int{1: 1, 2 * maxTaskOutput: 0} {
		j := &job{Options: Options{ValueFormat: Base64}, out: &output{w: io.Discard}}
		p := &pipeline{ctx: t.Context(), job: j}
		if err := errors.Join(p.add(&record{value: make([]byte, size)}), p.finish()); err != nil || len(p.idle) != idle {
			t.Errorf("%d bytes: %d idle tasks, %v", size, len(p.idle), err)
		}
	}
}

// The flags that continue after a gap apply only to the printed topics.
func TestVisitGap(t *testing.T) {
	b := catalogtest.New(t)
	if err := b.Delete(t.Context(), replica(b, "a", 0, 10, 20, 30)[1]); err != nil {
		t.Fatal(err)
	}
	o := options(b, Options{})
	s, _, err := Select(t.Context(), must(catalog.Open(t.Context(), o.Options)), o)
	r := must(must(s, err).Visit(t.Context(), func(uint64, []byte, []byte) {}))
	if text := fmt.Sprint(r.Partitions[0].Err); !strings.Contains(text, "are missing") || strings.Contains(text, "--offset") {
		t.Error(text)
	}
}

// One partition is decoded in parallel, stays in order, and has no hole if the schemas fail.
func TestPipeline(t *testing.T) {
	const total, unavailable = 6000, 5500
	var all []writtenRecord
	for i := range uint64(total) {
		all = append(all, writtenRecord{offset: i, value: fmt.Append(nil, i)})
	}
	b := bucketWith(t, encode(0, total-1, 0, -1, all))
	overtaken := make(chan struct{})
	var out strings.Builder
	r, err := writeTopic(t.Context(), &out, options(b, Options{Raw: true, ValueFormat: Schema, Decoder: decoderFunc(func(dst []byte, f Field) ([]byte, error) {
		switch n := must(strconv.Atoi(string(f.Data))); {
		case n == 0:
			select {
			case <-overtaken:
			case <-time.After(wait.Timeout()):
				t.Error("the records are not decoded in parallel")
			}
		case n == 1500: // in the second task
			close(overtaken)
		case n == unavailable:
			return dst, ErrSchemasUnavailable
		case n == 2500, n == 2510: // their task pauses twice
			dst = append(dst, strings.Repeat(" ", maxTaskOutput)...)
		}
		return append(dst, f.Data...), nil
	})}))
	got := strings.Fields(out.String())
	if !errors.Is(err, ErrSchemasUnavailable) || len(got) != unavailable {
		t.Fatalf("got %d records, %v, %+v", len(got), err, r)
	}
	for i, text := range got {
		if text != strconv.Itoa(i) {
			t.Fatalf("line %d is %s", i, text)
		}
	}
}

func TestEndOffset(t *testing.T) {
	b := catalogtest.New(t)
	keys := replica(b, "a", 0, 10, 20, 30)
	expect(t, b, Options{EndOffset: 15, Offset: new(uint64(3))}, 3, 15, "")
	expect(t, b, Options{EndOffset: 30}, 0, 30, "")
	expect(t, b, Options{EndOffset: 31}, 0, 30, "--end-offset 31 is beyond the store's end offset 30")
	if err := b.Delete(t.Context(), keys[1]); err != nil {
		t.Fatal(err)
	}
	expect(t, b, Options{EndOffset: 10}, 0, 10, "")
	expect(t, b, Options{EndOffset: 11}, 0, 10, "offsets 10 to 19 are missing")

	// The marker of the first transaction is after the end offset, and the second one has none.
	const transactional = 1 << 4
	b = bucketWith(t,
		encode(0, 1, transactional, 1, []writtenRecord{{offset: 0}, {offset: 1}}),
		encode(2, 2, transactional, 2, []writtenRecord{{offset: 2}}),
		encode(3, 3, transactional|kafka.Control, 1, []writtenRecord{{offset: 3, key: []byte{0, 0, 0, 1}, value: make([]byte, 6)}}))
	for end, want := range map[uint64]int{1: 1, 2: 2, 3: 2} {
		if lines, r := cat(t, b, Options{EndOffset: end}); len(lines) != want || (r.Partitions[0].Open != nil) != (end == 3) || !r.Complete() {
			t.Errorf("up to %d: got %d records and %+v", end, len(lines), r)
		}
	}
}

func TestApicurioHeader(t *testing.T) {
	headers := []kmsg.Header{header("apicurio.value.globalId", make([]byte, 8)), header("other", nil)}
	b := bucketWith(t, encode(0, 0, 0, -1, []writtenRecord{{key: []byte("k"), value: []byte("v"), headers: headers}}))
	decoder := decoderFunc(func(dst []byte, f Field) ([]byte, error) { return fmt.Append(dst, f.HasApicurioHeader), nil })
	var out strings.Builder
	must(writeTopic(t.Context(), &out, options(b, Options{KeyFormat: Schema, ValueFormat: Schema, Decoder: decoder})))
	if !strings.Contains(out.String(), `"key":false,"key_schema_id":7,"value":true`) {
		t.Error(&out)
	}
}
