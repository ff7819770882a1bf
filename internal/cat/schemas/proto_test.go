package schemas

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/tierfs/tierfs/internal/cat"
)

const proto3 = `syntax = "proto3"; package p; `

const allKinds = proto3 + `
import "google/protobuf/duration.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message All {
  enum Color { option allow_alias = true; NONE = 0; RED = 1; ROUGE = 1; }
  int32 a = 2; int64 b = 1; uint32 c = 3; uint64 d = 4; sint32 e = 5; sint64 f = 6;
  fixed32 g = 7; fixed64 h = 8; sfixed32 i = 9; sfixed64 j = 10; float k = 11; double l = 12;
  bool m = 13; string n = 14; bytes o = 15; Color p = 16; optional int32 q = 17;
  repeated sint32 r = 18; repeated string s = 19; repeated Part t = 20; Part u = 21;
  map<string, int64> v = 22; map<int32, Part> w = 23; map<bool, Color> x = 24;
  oneof choice { int32 y = 25; Part z = 26; }
  google.protobuf.Timestamp time = 27; google.protobuf.Duration span = 28;
  google.protobuf.Struct object = 29; google.protobuf.Int64Value wrapped = 30;
}
message Part { int32 a = 1; repeated double b = 2; Part c = 3; }`

// referenceType compiles the first message of a file with the library's own linker.
func referenceType(t testing.TB, text string) protoreflect.MessageDescriptor {
	source := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(map[string]string{"x": text})}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(source)}
	return must(compiler.Compile(t.Context(), "x"))[0].Messages().Get(0)
}

// nested returns a field with the wire type of bytes.
func nested(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

// withoutNulls parses JSON, and removes the null members, of which protojson omits some.
func withoutNulls(text string) any {
	var strip func(any) any
	strip = func(value any) any {
		switch node := value.(type) {
		case map[string]any:
			for name, member := range node {
				if strip(member) == nil {
					delete(node, name)
				}
			}
		case []any:
			for _, element := range node {
				strip(element)
			}
		}
		return value
	}
	var value any
	return strip(*must(&value, json.Unmarshal([]byte(text), &value)))
}

// FuzzProto compares the decoder with protojson.
func FuzzProto(f *testing.F) {
	descriptor := referenceType(f, allKinds)
	var seeds []string
	for _, text := range []string{
		`{}`,
		`{"a":-1,"b":"-9223372036854775808","c":4294967295,"d":"18446744073709551615","e":-2,"f":"-3","g":4,"h":"5","i":-6,"j":"-7",
		  "k":0.1,"l":"NaN","m":true,"n":"é\n","o":"/w==","p":"ROUGE","q":0,"r":[-1,1],"s":["","a"],"t":[{},{"a":1}],"u":{"a":1,"b":[1e300]},
		  "v":{"a":"1","":"0"},"w":{"-1":{"c":{}}},"x":{"true":"RED"},"z":{"a":1},"time":"1969-12-31T23:59:59.000001Z","span":"-0.500s",
		  "object":{"a":[null,1,"x",true,{"b":{}}]},"wrapped":"0"}`,
		`{"p":7,"r":[2],"u":{"b":[2],"c":{}},"v":{"a":"2"},"y":0,"time":"2026-03-01T00:00:00Z","span":"3.000000001s"}`,
		`{"z":{"b":[1]}}`,
	} {
		m := dynamicpb.NewMessage(descriptor)
		seeds = append(seeds, string(must(proto.Marshal(must(m, protojson.Unmarshal([]byte(text), m))))))
	}
	// Concatenated messages are merged. The last seed has a list that is not packed, and an empty entry.
	seeds = append(seeds, seeds[1]+seeds[2], seeds[1]+seeds[3], seeds[1]+seeds[2]+seeds[3], "\x90\x01\x01\x90\x01\x02"+nested(23, ""))
	d := single("PROTOBUF", allKinds)
	for _, seed := range seeds {
		f.Add(seed)
		if _, err := decode(d, frame(1, "\x00"+seed)); err != nil {
			f.Errorf("%q: %v", seed, err)
		}
	}
	f.Fuzz(func(t *testing.T, data string) {
		got, err := decode(d, frame(1, "\x00"+data))
		m := dynamicpb.NewMessage(descriptor)
		if err != nil || strings.Contains(got, unknownMember) || proto.Unmarshal([]byte(data), m) != nil {
			return
		}
		want, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(m)
		if err == nil && !reflect.DeepEqual(withoutNulls(got), withoutNulls(string(want))) {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestProto(t *testing.T) {
	const (
		one      = proto3 + `message M { int32 a = 1; }`
		indexes  = proto3 + `enum E { Z = 0; } message A { int32 a = 1; } message B { map<string, int32> m = 1; message C { int32 c = 1; } }`
		explicit = proto3 + `message B { repeated .p.B.MEntry m = 1;
			message MEntry { option map_entry = true; string key = 1; int32 value = 2; } message C { int32 c = 1; } }`
		anyField = proto3 + `import "google/protobuf/any.proto"; import "google/protobuf/duration.proto";
			message M { google.protobuf.Any a = 1; } message N { int32 n = 1; }`
		twoNested = proto3 + `message B { map<string, int32> m = 1; message C { int32 c = 1; } message D { int32 d = 1; int32 e = 2; } }`
		recursive = proto3 + `message M { M m = 1; }`
	)
	descriptor := must(proto.Marshal(protodesc.ToFileDescriptorProto(referenceType(t, indexes).ParentFile())))
	deep := ""
	for range cat.MaxDepth {
		deep = nested(1, deep)
	}
	for _, tc := range [][3]string{
		{indexes, long(0) + "\x08\x05", `{"a":5}`},
		{indexes, long(1, 0) + "\x08\x05", `{"a":5}`},
		{indexes, long(1, 1), `{"m":{}}`},
		{indexes, long(2, 1, 0) + "\x08\x05", `{"c":5}`},
		{indexes, long(2, 1, 1) + "\x08\x05", `{"c":5}`},
		{indexes, long(2, 1, 2), `!message indexes`},
		{indexes, long(1, -1), `!message indexes`},
		{twoNested, long(2, 0, 0) + "\x08\x05", `{"c":5}`},
		{twoNested, long(2, 0, 1) + "\x08\x05", `!fits more than one`},
		{twoNested, long(2, 0, 1) + nested(2, ""), `{"c":0,"@unknown":"EgA="}`},
		{twoNested, long(2, 0, 2) + "\x08\x05", `{"d":5,"e":0}`},
		{indexes, long(1, 1) + nested(1, nested(1, "b")+"\x10\x01") + nested(1, nested(1, "a")) + nested(1, nested(1, "b")+"\x10\x02"), `{"m":{"a":0,"b":2}}`},
		{strings.Replace(explicit, "int32 value = 2;", "", 1), long(0), `!it is invalid`},
		{indexes, long(1, 2), `!message indexes`},
		{indexes, long(1 << 60), `!message indexes`},
		{indexes, "", `!message indexes`},
		{base64.StdEncoding.EncodeToString(descriptor), long(2, 1, 1) + "\x08\x05", `{"c":5}`},
		{explicit, long(0) + nested(1, nested(1, "k")+"\x10\x05"), `{"m":{"k":5}}`},
		{explicit, long(2, 0, 1) + "\x08\x05", `{"c":5}`},
		{one, "\x00\x10\x01\x08\x05", `{"a":5,"@unknown":"EAE="}`},
		{one, "\x00" + nested(1, "x"), `!encoded as another type`},
		{one, "\x00\x08", `!ends too early`},
		{one, "\x00" + strings.Repeat("\x08\x01", maxWireValues+1), `!more than 1048576 fields`},
		{recursive, "\x00" + deep, `!nested more than 100`},
		{proto3 + `message M { string s = 1; }`, "\x00" + nested(1, "\xff"), `!not valid UTF-8`},
		{proto3 + `message M { optional int32 a = 1; oneof o { string b = 2; } }`, "\x00", `{"a":null,"b":null}`},
		{`message M { optional E a = 1 [default = B]; required int32 b = 2; optional group G = 3 { optional int32 c = 4; } enum E { B = 2; } }`,
			"\x00\x10\x01\x1b\x20\x02\x1c", `{"a":null,"b":1,"g":{"c":2}}`},
		{`edition = "2023"; message M { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; M m = 3 [features.message_encoding = DELIMITED]; }`,
			"\x00\x1b\x1c", `{"a":null,"b":0,"m":{"a":null,"b":0,"m":null}}`},
		{anyField, "\x00" + nested(1, nested(1, "x/p.N")+nested(2, "\x08\x05")), `{"a":{"@type":"x/p.N","n":5}}`},
		{anyField, "\x00" + nested(1, nested(1, "x/google.protobuf.Duration")+nested(2, "\x08\x05")), `{"a":{"@type":"x/google.protobuf.Duration","value":"5s"}}`},
		{anyField, "\x00" + nested(1, nested(1, "x/p.O")+nested(2, "\x08\x05")), `{"a":{"@type":"x/p.O","@unknown":"CAU="}}`},
		{proto3 + `import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
			message M { confluent.type.Decimal a = 1 [(confluent.field_meta) = { params: [{key: "scale", value: "2"}] }]; google.type.Date b = 2; }`,
			"\x00" + nested(1, nested(1, "\xff\x85")+"\x18\x02") + nested(2, "\x10\x03"), `{"a":"-1.23","b":{"year":0,"month":3,"day":0}}`},
		{`syntax = "proto3"; import public "google/protobuf/timestamp.proto";`, "\x00\x08\x01", `"1970-01-01T00:00:01Z"`},
		{proto3 + `import "other.proto"; message M { Other a = 1; }`, "\x00", `!defines the type of p.M.a`},
		{proto3 + `message M {`, "\x00", `!it is invalid`},
		{proto3 + strings.Repeat("message M {", 101) + strings.Repeat("}", 101), "\x00", `!nested more than 100`},
		{proto3 + "option (o) = {" + strings.Repeat("a < ", 100) + strings.Repeat(">", 100) + "};", "\x00", `!nested more than 100`},
		{one + strings.Repeat("// a < b\n", 101), "\x00", `{"a":0}`},
		{proto3 + strings.Repeat("message M {", 100) + strings.Repeat("}", 100), "\x00", `{}`},
	} {
		expect(t, single("PROTOBUF", tc[0]), frame(1, tc[1]), tc[2])
	}
}

func TestProtoImports(t *testing.T) {
	file := func(id int, text string, imports ...int) entry {
		e := entry{Subject: fmt.Sprint("dir/", id, ".proto"), Version: 1, ID: id, SchemaType: "PROTOBUF", Schema: proto3 + text}
		for _, other := range imports {
			name := fmt.Sprint("dir/", other, ".proto")
			e.Schema += fmt.Sprintf(" import %q;", name)
			e.References = append(e.References, reference{name, name, 1})
		}
		return e
	}
	cyclic := file(5, "message X { Y y = 1; }", 6)
	cyclic.ID = 7
	d := NewDecoder(topicWith(
		file(1, "message Base { int32 n = 1; }"), file(2, "message L { Base b = 1; }", 1), file(3, "message R { Base b = 1; }", 1),
		file(4, "message Top { L l = 1; R r = 2; }", 2, 3), cyclic, file(6, "message Y { X x = 1; }", 5),
	), "t")
	value := frame(4, "\x00"+nested(2, nested(1, "\x08\x05")))
	expect(t, d, value, `{"l":null,"r":{"b":{"n":5}}}`)
	if _, origin, _ := d.Decode(t.Context(), nil, value); origin != (cat.Origin{ID: 4, Message: "p.Top"}) {
		t.Errorf("the origin is %+v", origin)
	}
	expect(t, d, frame(7, "\x00"), "!it is invalid")
}

// Other registries store the text as people wrote it. It must mean the same as the descriptor that
// protocompile makes of it.
func TestProtoSyntax(t *testing.T) {
	for _, text := range []string{
		allKinds,
		"\ufeff" + strings.ReplaceAll(allKinds, "\n", " // it's {\r\n"),
		`syntax='pro' "to\x33";;package a . b;import weak 'google/protobuf/' "empty.proto"; /* message X { */
		message M{E e=0x1[json_name='];"',deprecated=true];. a.b
			.M.E f=010;map < string , google.protobuf.Empty > m=3;enum E{Z=0;N=- 1;reserved 5 to max;};}`,
		`message M { oneof o { group G = 2 [deprecated = true] { repeated int32 a = 1; } } extensions 5 to 9; optional sint32 group = 1; }
		extend M { optional group H = 5 {} } service S { rpc R (M) returns (M) {} }`,
		`edition = "2023"; option features = { enum_type: OPEN field_presence: IMPLICIT };
		message M { int32 a = 1; int32 b = 2 [features.field_presence = EXPLICIT]; int32 c = 3; reserved d; }`,
	} {
		descriptor := referenceType(t, text)
		encoded := base64.StdEncoding.EncodeToString(must(proto.Marshal(protodesc.ToFileDescriptorProto(descriptor.ParentFile()))))
		const data = "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"
		m := dynamicpb.NewMessage(descriptor)
		must(0, proto.Unmarshal([]byte(data), m))
		want := string(must(protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(m)))
		for _, schema := range []string{text, encoded} {
			got, err := decode(single("PROTOBUF", schema), frame(1, "\x00"+data))
			if err != nil || !reflect.DeepEqual(withoutNulls(got), withoutNulls(want)) {
				t.Errorf("%s: got %s and the error %v, want %s", schema, got, err, want)
			}
		}
	}
}

func TestInvalidProto(t *testing.T) {
	for text, want := range map[string]string{
		"message M {\nint32 a = 1 }":                   "line 2: a semicolon or a bracket is missing",
		"message M {} }":                               "a bracket is missing",
		"message M { int32 a; }":                       "the declaration is unknown",
		"message M { int32 a = 1 int32 b = 2; }":       "NAME = NUMBER",
		"message M { int32 a = 1 [b = 2; }":            "an option does not end",
		"message M { a = 1; }":                         "defines the type of p.M.a",
		"message M { int32 a = 1; bool b = 1; }":       "another field has the number of p.M.b",
		"message M { int32 a = 1 [default = x]; }":     "the default does not fit",
		"message M { map<M, M> a = 1; }":               "not a valid entry",
		"message M { map<bool, map<bool, M>> a = 1; }": "a map contains a map",
		"message M {} enum M { A = 0; }":               "p.M is defined twice",
		`message "M" {}`:                               "special characters",
		strings.Repeat("> {", 200):                     "nested too deeply",
	} {
		expect(t, single("PROTOBUF", proto3+text), frame(1, "\x00"), "!"+want)
	}
}
