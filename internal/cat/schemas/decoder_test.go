package schemas

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/cat"
)

func TestFraming(t *testing.T) {
	const file = proto3 + "message A {} message B { int32 b = 1; }"
	topic := topicWith(
		entry{Subject: "a", Version: 1, ID: 1, Schema: recordWith("R", "a")},
		entry{Subject: "b", Version: 1, ID: 2, SchemaType: "PROTOBUF", Schema: file},
		entry{Subject: "c", Version: 1, ID: 3, SchemaType: "JSON", Schema: "{}"},
		entry{Subject: "d", Version: 1, ID: 4, SchemaType: "XML", Schema: "<a/>"},
		entry{Subject: "e", Version: 1, ID: 5, Schema: `"R"`, References: []reference{{"R", "a", 1}}},
	)
	const stored = "0123456789abcdef"
	topic.Add(entry{Subject: "f"}.key(), fmt.Appendf(nil, `{"id":6,"schema":"\"int\"","md5":%q}`, base64.StdEncoding.EncodeToString([]byte(stored))))
	topic.Add(entry{Subject: "g"}.key(), []byte(`{"id":7,"schema":"\"int\"","ruleSet":{"encodingRules":[{"type":"ENCRYPT_PAYLOAD"}]}}`))
	d := NewDecoder(topic, "t")
	guid := func(hashed string) string {
		sum := md5.Sum([]byte(hashed))
		return "\x01" + string(sum[:])
	}
	field := func(header, data string) cat.Field {
		return cat.Field{SchemaHeader: []byte(header), Data: []byte(data)}
	}

	expect(t, d, frame(3, "{ \"a\":\n12345678901234567890.10 }"), `{"a":12345678901234567890.10}`)
	expect(t, d, frame(3, "{"), "!schema 3: invalid JSON")
	expect(t, d, frame(4, ""), "!unknown type")
	expect(t, d, frame(7, long(1)), "!encoding rules")
	expect(t, d, frame(8, ""), "!schema 8: the store's copy of the topic _schemas does not have it")
	for _, data := range []string{"", "\x00\x00\x00\x00", "plain text that is long enough"} {
		expect(t, d, cat.Field{Data: []byte(data)}, "!wire format")
	}
	expect(t, d, field("\x00\x00\x00\x00\x01", long(5)), `{"a":5}`)
	expect(t, d, field(guid(file)+long(1, 1), "\x08\x05"), `{"b":5}`)
	expect(t, d, field(guid(`"R"Ra`+"\x00\x00\x00\x01"), long(5)), `{"a":5}`)
	expect(t, d, field("\x02", long(5)), "!header")
	_, origin, err := d.Decode(t.Context(), nil, cat.Field{Data: []byte("\x01" + stored + long(5))})
	if origin.GUID != "30313233-3435-3637-3839-616263646566" {
		t.Errorf("got %+v, %v", origin, err)
	}
}

// FuzzFraming checks that any bytes give either an error or one line of valid JSON.
func FuzzFraming(f *testing.F) {
	d := NewDecoder(topicWith(
		entry{Subject: "a", ID: 1, Schema: `{"type":"map","values":["null","double",` + linkedList + `,{"type":"bytes","logicalType":"big-decimal"},
			{"type":"int","logicalType":"date"},{"type":"long","logicalType":"timestamp-micros"}]}`},
		entry{Subject: "b", ID: 2, SchemaType: "PROTOBUF", Schema: allKinds + `import "google/protobuf/any.proto"; message A { google.protobuf.Any a = 1; }`},
		entry{Subject: "c", ID: 3, SchemaType: "JSON", Schema: "{}"},
	), "t")
	f.Add(frame(1, long(1)+sized("k")+long(3)+sized(sized("\x07")+long(2))+long(0)).Data, []byte{})
	f.Add(frame(2, long(1, 2)+nested(1, nested(1, "/p.All")+nested(2, "\x08\x01"))).Data, []byte{})
	f.Add(frame(3, `{"a": ["\"", 1e9]}`).Data, []byte{})
	f.Add([]byte("\x08\x01"), frame(2, long(1, 1)).Data)
	f.Fuzz(func(t *testing.T, data, header []byte) {
		if len(header) == 0 {
			header = nil
		}
		_, _ = decode(d, cat.Field{Data: data, SchemaHeader: header})
	})
}

// FuzzSchema is FuzzFraming for any schema.
func FuzzSchema(f *testing.F) {
	f.Add(linkedList, long(1, 0))
	f.Add(allKinds, "\x00\x08\x01")
	f.Add(`package google.protobuf; message Timestamp { repeated int64 a = 1; } message Struct { map<int32, Struct> a = 1; }`, long(1, 1)+nested(1, ""))
	f.Fuzz(func(t *testing.T, schema, data string) {
		for _, schemaType := range []string{"AVRO", "PROTOBUF"} {
			_, _ = decode(single(schemaType, schema), frame(1, data))
		}
	})
}

func TestDeletions(t *testing.T) {
	old := entry{Subject: "t-value", Version: 1, ID: 1, Schema: recordWith("R", "old")}
	topic := topicWith(old)
	check := func(id uint32, data, want string) {
		t.Helper()
		expect(t, NewDecoder(topic, "t"), frame(id, data), want)
	}
	topic.Add([]byte(`{"keytype":"NOOP","magic":0}`), nil)
	topic.Add([]byte(`{"keytype":"CONFIG","subject":null,"magic":0}`), []byte(`{"compatibilityLevel":"FULL"}`))
	topic.Add([]byte(`{"keytype":"DELETE_SUBJECT","subject":"t-value","magic":0}`), []byte(`{"subject":"t-value","version":1}`))
	check(1, long(5), `{"old":5}`)

	// Karapace formats a schema again when it deletes it softly.
	old.Deleted = true
	old.Schema = strings.ReplaceAll(old.Schema, ",", ", ")
	old.addTo(topic)
	check(1, long(5), `{"old":5}`)
	topic.Add(old.key(), nil)
	check(1, long(5), `{"old":5}`)

	// An import gives the id to another schema.
	entry{Subject: "t-value", Version: 1, ID: 1, Schema: `["null",` + recordWith("R", "new") + `]`}.addTo(topic)
	check(1, long(0), `!fits more than one`)
	check(1, long(5), `{"old":5}`)
	check(1, long(1, 5), `{"new":5}`)

	topic.Add([]byte("junk"), nil)
	topic.Add(old.key(), []byte("junk"))
	check(2, "", "!but has 2 malformed records")
}

func TestReferences(t *testing.T) {
	user := func(subject string, id int) entry {
		return entry{Subject: subject, Version: 1, ID: id, Schema: `["null","n.Part"]`, References: []reference{{"n.Part", "part", 1}}}
	}
	part := entry{Subject: "part", Version: 1, ID: 1, Schema: recordWith("n.Part", "first")}
	// Compaction has left the referenced version after its referrer. The subject then begins again.
	topic := topicWith(user("a", 2), part, user("b", 3))
	topic.Add(part.key(), nil)
	entry{Subject: "part", Version: 1, ID: 4, Schema: recordWith("n.Part", "second")}.addTo(topic)
	user("c", 5).addTo(topic)
	user(":.x:t-value", 6).addTo(topic)
	d := NewDecoder(topic, "t")
	for id, want := range map[uint32]string{2: `{"first":5}`, 3: `{"first":5}`, 5: `{"second":5}`, 6: `!version 1 of the subject ":.x:part"`} {
		expect(t, d, frame(id, long(1, 5)), want)
	}

	// Compaction has removed the referenced version, and the subject has begun again.
	part.ID = 4
	for _, part.Deleted = range []bool{false, true} {
		expect(t, NewDecoder(topicWith(user("a", 2), part), "t"), frame(2, long(1, 5)), "!does not have it")
	}

	// Two references define the same types, once with an inherited namespace.
	const inner = `"fields":[{"name":"e","type":{"type":"enum","name":"E","symbols":["X"]}}]}`
	for second, want := range map[string]string{inner: `{"n.B":{"m":{"e":"X"}}}`, strings.Replace(inner, "X", "Y", 1): "!duplicate named type"} {
		expect(t, NewDecoder(topicWith(
			entry{Subject: "a", ID: 1, Schema: `{"type":"record","name":"n.A","fields":[{"name":"m","type":{"type":"record","name":"n.M","doc":"x",` + inner + `}]}`},
			entry{Subject: "b", ID: 2, Schema: `{"type":"record","name":"n.B","fields":[{"name":"m","type":{"type":"record","name":"M",` + second + `}]}`},
			entry{Subject: "c", ID: 3, Schema: `["n.A","n.B"]`, References: []reference{{"n.A", "a", 0}, {"n.B", "b", 0}}},
		), "t"), frame(3, long(1, 0)), want)
	}

	topic = topicWith()
	for i := maxReferences + 1; i >= 0; i-- {
		name := fmt.Sprint(i + 1)
		entry{Subject: fmt.Sprint(i), Version: 1, ID: i, Schema: `"int"`, References: []reference{{name, name, 1}}}.addTo(topic)
	}
	expect(t, NewDecoder(topic, "t"), frame(0, ""), "!more than 1000 references")
}

func TestContexts(t *testing.T) {
	for _, tc := range []struct {
		context, topic string
		id             uint32
		want           string
	}{
		{"", "local", 1, `{"default":5}`},
		{"", "other", 1, "!fits more than one"},
		{"", "linked", 1, `{"x":5}`},
		{"", "both", 1, "!choose one with --schema-context"},
		{"", "other", 2, `5`},
		{".y", "both", 1, `{"y":5}`},
		{".", "linked", 1, `{"default":5}`},
		{".z", "local", 1, "!these contexts: ., .x, .y;"},
	} {
		topic := NewTopic(DefaultTopic, tc.context)
		for subject, field := range map[string]string{"local-value": "default", ":.x:linked-value": "x", ":.x:both-value": "x", ":.y:both-value": "y"} {
			entry{Subject: subject, Version: 1, ID: 1, Schema: recordWith("R", field)}.addTo(topic)
		}
		entry{Subject: ":.y:R", Version: 1, ID: 2, Schema: `"int"`}.addTo(topic)
		expect(t, NewDecoder(topic, tc.topic), frame(tc.id, long(5)), tc.want)
	}
}

func TestWindowedKeys(t *testing.T) {
	const start, end = "\x00\x00\x01\x9c\xa8\x69\x50\x00", "\x00\x00\x01\x9c\xa8\x6a\x3a\x60"
	d := NewDecoder(topicWith(
		entry{Subject: "a", ID: 1, Schema: recordWith("R", "a")},
		entry{Subject: "b", ID: 2, SchemaType: "PROTOBUF", Schema: proto3 + "message M { int32 a = 1; }"},
		entry{Subject: "c", ID: 3, SchemaType: "JSON", Schema: "{}"},
		entry{Subject: "d", ID: 4, Schema: `"int"`},
		entry{Subject: "e", ID: 4, Schema: `{"type":"fixed","name":"F","size":9}`},
	), "t")
	key := func(id uint32, data string) cat.Field {
		return cat.Field{IsKey: true, Data: frame(id, data).Data}
	}
	for id, data := range map[uint32]string{1: long(5), 2: "\x00\x08\x05", 3: `{"a":5}`} {
		for _, window := range []string{"", start, start + "\x00\x00\x00\x03", end + start, string(make([]byte, 16))} {
			line, origin, err := d.Decode(t.Context(), append(make([]byte, 0, 100), '['), key(id, data+window))
			if string(line) != `[{"a":5}` || origin.WindowSize != len(window) {
				t.Errorf("%q with the window %x: got %s, %+v, %v", data, window, line, origin, err)
			}
		}
		expect(t, d, frame(id, data+start), "!schema") // a value has no window
		expect(t, d, key(id, data+start+"\x00"), "!schema")
	}
	expect(t, d, cat.Field{IsKey: true, SchemaHeader: frame(1, "").Data, Data: []byte(long(5) + start)}, `{"a":5}`)
	expect(t, d, key(1, long(5)+"any text"), "!more data follows")
	expect(t, d, key(4, long(5)+end+start), "!fits more than one")
}

func TestForeignFormats(t *testing.T) {
	const uuid = "0123456789abcdef"
	d := single("PROTOBUF", proto3+"message Order { int32 a = 1; }")
	for data, want := range map[string]string{
		"\x03\x00" + uuid + long(5):                      "AWS Glue",
		"\x03\x05" + uuid + "x\x9c":                      "AWS Glue",
		"\x00\x00\x00\x00\x00\x00\x00\x00\x01" + long(5): "Apicurio Registry (with an id of 8",
		"\x00\x00\x00\x00\x01\x07\x0a\x05Order\x08\x05":  "Apicurio Registry (with the name",
	} {
		expect(t, d, cat.Field{Data: []byte(data)}, "!probably in the format of "+want)
	}
	expect(t, d, cat.Field{Data: []byte(long(5)), HasApicurioHeader: true}, "!Apicurio Registry (with the id in a header")
	for _, data := range []string{"\x03\x00short", "\x03\x01" + uuid, "\x00\x00\x00\x00\x02" + uuid, "\x00\x00\x00\x00\x01\x00\x08"} {
		if _, err := decode(d, cat.Field{Data: []byte(data)}); err == nil || strings.Contains(err.Error(), "probably") {
			t.Errorf("%q: %v", data, err)
		}
	}
}
