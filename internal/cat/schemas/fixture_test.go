package schemas

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/internal/cat"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// entry is the value of a record in a registry's topic.
type entry struct {
	Subject    string      `json:"subject"`
	Version    int         `json:"version"`
	ID         int         `json:"id"`
	SchemaType string      `json:"schemaType,omitempty"`
	References []reference `json:"references,omitempty"`
	Schema     string      `json:"schema"`
	Deleted    bool        `json:"deleted"`
}

func (e entry) key() []byte {
	return fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%q,"version":%d,"magic":1}`, e.Subject, e.Version)
}

func (e entry) addTo(topic *Topic) { topic.Add(e.key(), must(json.Marshal(e))) }

func topicWith(entries ...entry) *Topic {
	topic := NewTopic(DefaultTopic, "")
	for _, e := range entries {
		e.addTo(topic)
	}
	return topic
}

// single returns a decoder for which a schema has the id 1.
func single(schemaType, schema string) *Decoder {
	return NewDecoder(topicWith(entry{Subject: "t-value", Version: 1, ID: 1, SchemaType: schemaType, Schema: schema}), "t")
}

func frame(id uint32, data string) cat.Field {
	return cat.Field{Data: append(binary.BigEndian.AppendUint32([]byte{0}, id), data...)}
}

// decode returns the JSON of a field. It panics unless that is valid, and follows the line's beginning.
func decode(d *Decoder, f cat.Field) (string, error) {
	line, _, err := d.Decode(context.Background(), []byte("["), f)
	if err != nil {
		return "", err
	}
	if line[0] != '[' || !json.Valid(line[1:]) || slices.Contains(line, '\n') {
		panic(fmt.Sprintf("%q is decoded as %q", f.Data, line))
	}
	return string(line[1:]), nil
}

// expect checks the JSON of a field. If want begins with "!", the rest must be part of the error.
func expect(t *testing.T, d *Decoder, f cat.Field, want string) {
	t.Helper()
	got, err := decode(d, f)
	if reason, fails := strings.CutPrefix(want, "!"); (fails && (err == nil || !strings.Contains(err.Error(), reason))) || (!fails && got != want) {
		t.Errorf("%.60q: got %.500s and the error %v, want %.500s", f.Data, got, err, want)
	}
}

// long returns numbers as zigzag varints.
func long(numbers ...int64) string {
	var b []byte
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return string(b)
}

// sized returns bytes as Avro encodes them.
func sized(s string) string { return long(int64(len(s))) + s }

// recordWith returns an Avro record with one field of the type int.
func recordWith(name, field string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[{"name":%q,"type":"int"}]}`, name, field)
}
