package schemas

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/avro"
)

const linkedList = `{"type":"record","name":"n.Node","fields":[{"name":"next","type":["null","Node"]}]}`

func TestAvro(t *testing.T) {
	logical := func(kind, name string) string { return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, kind, name) }
	fixed := func(size int, more string) string {
		return fmt.Sprintf(`{"type":"fixed","name":"F","size":%d,%s}`, size, more)
	}
	const decimal = `["null",{"type":"bytes","logicalType":"decimal","precision":50,"scale":3}]`
	for _, tc := range [][3]string{
		{`"null"`, "", `null`},
		{`"boolean"`, "\x01", `true`},
		{`"boolean"`, "\x02", `!neither 0 nor 1`},
		{`"int"`, long(math.MinInt32), `-2147483648`},
		{`"int"`, long(1 << 31), `!an int has the value`},
		{`"int"`, long(1, 2), `!more data follows`},
		{`"long"`, long(math.MaxInt64), `9223372036854775807`},
		{`"long"`, "\x80", `!ends too early`},
		{`"float"`, "\xcd\xcc\xcc\x3d", `0.1`},
		{`"float"`, "\x00\x00\xc0\x7f", `"NaN"`},
		{`"double"`, "\x00\x00\x00\x00\x00\x00\xf0\xff", `"-Infinity"`},
		{`"double"`, "\xff\xff\xff\xff\xff\xff\xef\x7f", `1.7976931348623157e+308`},
		{`"string"`, sized("é\n\""), `"é\n\""`},
		{`"string"`, sized("\xff"), `!not valid UTF-8`},
		{`"string"`, long(-1), `!ends too early`},
		{`"bytes"`, "\xff\x00", `"/wA="`},
		{`["bytes","null"]`, long(0) + sized("\xff\x00"), `"/wA="`},
		{`{"type":"enum","name":"E","symbols":["A","B"]}`, long(1), `"B"`},
		{`{"type":"enum","name":"E","symbols":["A","B"]}`, long(2), `!no index 2`},
		{`{"type":"array","items":"int"}`, long(2, 1, 2, -1, 1, 3, 0), `[1,2,3]`},
		{`{"type":"map","values":"int"}`, long(2) + sized("b") + long(1) + sized("a") + long(2, 0), `{"b":1,"a":2}`},
		{`["null","long","string"]`, long(0), `null`},
		{`["null","long","string"]`, long(1, 5), `{"long":5}`},
		{`[` + recordWith("n.A", "id") + `,` + recordWith("n.B", "id") + `]`, long(1, 5), `{"n.B":{"id":5}}`},
		{linkedList, long(1, 0), `{"next":{"next":null}}`},
		{`{"type":"record","name":"R","namespace":"a","fields":[
			{"name":"x","type":{"type":"enum","name":"T","symbols":["A"]}},
			{"name":"y","type":{"type":"record","name":"b.R","fields":[
				{"name":"x","type":{"type":"enum","name":"T","symbols":["B"]}},{"name":"own","type":"T"},{"name":"other","type":"a.T"}]}},
			{"name":"z","type":{"type":"T"}}]}`, long(0, 0, 0, 0, 0), `{"x":"A","y":{"x":"B","own":"B","other":"A"},"z":"A"}`},
		{`{"type":"record","name":"my-name","fields":[{"name":"a b","type":["null","int"],"default":"null"}]}`, long(1, 7), `{"a b":7}`},
		{`{"type":"record","name":"R","fields":[{"name":"a","type":"Missing"}]}`, "", `!it is invalid`},

		{logical("int", "date"), long(-1), `"1969-12-31"`},
		{logical("int", "time-millis"), long(3_723_004), `"01:02:03.004"`},
		{logical("int", "time-millis"), long(-1), `!a time of day`},
		{logical("long", "time-micros"), long(86_400_000_000), `"24:00:00.000000"`},
		{logical("long", "timestamp-millis"), long(-1), `"1969-12-31T23:59:59.999Z"`},
		{logical("long", "timestamp-millis"), long(math.MaxInt64), `"292278994-08-17T07:12:55.807Z"`},
		{logical("long", "timestamp-micros"), long(1), `"1970-01-01T00:00:00.000001Z"`},
		{logical("long", "timestamp-nanos"), long(1), `"1970-01-01T00:00:00.000000001Z"`},
		{logical("long", "local-timestamp-millis"), long(1), `"1970-01-01T00:00:00.001"`},
		{logical("long", "local-timestamp-micros"), long(1), `"1970-01-01T00:00:00.000001"`},
		{logical("long", "local-timestamp-nanos"), long(1), `"1970-01-01T00:00:00.000000001"`},
		{logical("long", "date"), long(1), `1`},
		{logical("int", "other"), long(1), `1`},
		{decimal, long(1) + sized("\xfb"), `"-0.005"`},
		{decimal, long(1) + sized("\x04\xb0"), `"1.200"`},
		{decimal, long(1) + sized("\x80"+strings.Repeat("\x00", 15)), `"-170141183460469231731687303715884105.728"`},
		{decimal, long(1) + sized(strings.Repeat("\x01", maxDecimalSize+1)), `!a decimal has more`},
		{fixed(2, `"logicalType":"decimal","precision":4`), "\xff\x85", `"-123"`},
		{`[` + logical("bytes", "big-decimal") + `]`, long(0) + sized(sized("\x07")+long(-2)), `"700"`},
		{`[` + logical("bytes", "big-decimal") + `]`, long(0) + sized(sized("\x07")+long(1<<40)), `!a scale beyond`},
		{fixed(1, `"logicalType":"decimal","scale":-2`), "\x07", `"700"`},
		{fixed(1, `"logicalType":"decimal","precision":1,"scale":3`), "\x07", `"0.007"`},
		{fixed(1, `"logicalType":"decimal","precision":1,"scale":"3"`), "\x07", `"Bw=="`},
		{fixed(16, `"logicalType":"uuid"`), "0123456789abcdef", `"30313233-3435-3637-3839-616263646566"`},
		{fixed(12, `"logicalType":"duration"`), "\x01\x00\x00\x00\x02\x00\x00\x00\x03\x00\x00\x00", `{"months":1,"days":2,"milliseconds":3}`},
	} {
		expect(t, single("", tc[0]), frame(1, tc[1]), tc[2])
	}
}

func TestAvroTypeNamedLikeAKind(t *testing.T) {
	for _, name := range []string{"map", "array", "record", "error", "enum", "fixed", "union"} {
		schema := fmt.Sprintf(`{"type":"record","name":"R","fields":[{"name":"x","type":%s},{"name":"y","type":%q}]}`, recordWith(name, "a"), name)
		expect(t, single("", schema), frame(1, long(1, 2)), `{"x":{"a":1},"y":{"a":2}}`)
	}
}

func TestTwosComplement(t *testing.T) {
	for _, base := range []int64{2, 10} {
		for exponent := range int64(136) {
			for _, offset := range []int64{-1, 0, 1} {
				n := new(big.Int).Exp(big.NewInt(base), big.NewInt(exponent), nil)
				n.Add(n, big.NewInt(offset))
				size := n.BitLen()/8 + 1
				modulus := new(big.Int).Lsh(big.NewInt(1), uint(8*size))
				for _, want := range []*big.Int{n, new(big.Int).Neg(n)} {
					encoded := new(big.Int).Mod(want, modulus).FillBytes(make([]byte, size))
					if got := string(appendTwosComplement(nil, encoded)); got != want.String() {
						t.Errorf("got %s, want %s", got, want)
					}
				}
			}
		}
	}
}

func TestAvroLimits(t *testing.T) {
	list := single("", linkedList)
	expect(t, list, frame(1, strings.Repeat(long(1), 99)+long(0)), strings.Repeat(`{"next":`, 100)+"null"+strings.Repeat("}", 100))
	expect(t, list, frame(1, strings.Repeat(long(1), 100)+long(0)), "!nested more than 100")
	expect(t, list, frame(1, strings.Repeat("x", maxValueSize)), "!more than 16 MiB")
	expect(t, single("", `{"type":"array","items":"null"}`), frame(1, long(math.MinInt64, 0, 0)), "!more than 64 MiB as JSON")
	// Each type has the previous one twice, so an empty value has 2^25 fields.
	doubling := `{"type":"record","name":"R0","fields":[]}`
	for i := range 25 {
		doubling = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":%q,"type":%s},{"name":"b","type":"R%d"}]}`, i+1, strings.Repeat("a", 1000), doubling, i)
	}
	expect(t, single("", doubling), frame(1, ""), "!more than 64 MiB as JSON")
	expect(t, single("", strings.Repeat(`{"type":"array","items":`, 101)+`"int"`+strings.Repeat("}", 101)), frame(1, ""), "!nested more than 100")
	expect(t, single("", `"int"`+strings.Repeat(" ", maxSchemaSize)), frame(1, ""), "!more than 4 MiB")
}

// FuzzAvro compares the decoder with that of the Avro library.
func FuzzAvro(f *testing.F) {
	const schema = `{"type":"record","name":"R","fields":[
		{"name":"a","type":"long"},{"name":"b","type":["null","string"]},{"name":"c","type":{"type":"array","items":"boolean"}},
		{"name":"d","type":{"type":"map","values":{"type":"enum","name":"E","symbols":["X","Y"]}}},
		{"name":"e","type":["null","R"]},{"name":"f","type":{"type":"fixed","name":"F","size":1}}]}`
	f.Add(long(5, 1) + sized("é") + long(1) + "\x01" + long(0, 1) + sized("k") + long(1, 0, 0) + "x")
	f.Add(long(-5, 0, -1, 1) + "\x00" + long(0, 0, 1, 1, 0, 0, 0, 0) + "xy")
	d := single("", schema)
	reference := avro.MustParse(schema)
	generic := func(text string) (value any) {
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		return must(&value, decoder.Decode(&value))
	}
	f.Fuzz(func(t *testing.T, data string) {
		got, err := decode(d, frame(1, data))
		var value any
		_, referenceErr := reference.Decode([]byte(data), &value)
		if err != nil || referenceErr != nil { // each refuses some encodings that the other accepts
			return
		}
		if want := string(must(json.Marshal(value))); !reflect.DeepEqual(generic(got), generic(want)) {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
