package schemas

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"github.com/tierfs/tierfs/internal/cat"
)

// TestConfluentJava decodes what Confluent's Java libraries 8.3.1 have written for schemas of our own.
// The output is recorded, because those libraries are not in Maven Central.
//
// Each schema is the canonical or the normalized text of ProtobufSchema, as a registry stores it. The
// data is from KafkaProtobufSerializer, or for "Connect" from ProtobufConverter, with the mock registry
// client. want is Java's JSON of the written message, or for "Connect" of the deserialized one.
func TestConfluentJava(t *testing.T) {
	for line := range bytes.Lines(must(os.ReadFile("testdata/confluent.jsonl"))) {
		var tc struct {
			Name    string
			Schemas []entry
			Records []struct {
				Data []byte
				Want json.RawMessage
			}
		}
		must(0, json.Unmarshal(line, &tc))
		t.Run(tc.Name, func(t *testing.T) {
			if len(tc.Records) == 0 {
				t.Fatal("the case has no records")
			}
			topic := topicWith()
			for _, e := range tc.Schemas {
				e.SchemaType = "PROTOBUF"
				e.Version = 1
				e.addTo(topic)
			}
			d := NewDecoder(topic, "t")
			for _, r := range tc.Records {
				got, err := decode(d, cat.Field{Data: r.Data})
				if err != nil || !reflect.DeepEqual(withoutNulls(got), withoutNulls(string(r.Want))) {
					t.Fatalf("got %s and the error %v, want %s", got, err, r.Want)
				}
			}
		})
	}
}
