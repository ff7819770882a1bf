package cat

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestSampleReportsABatchThatItCannotDecode(t *testing.T) {
	batch := func(offset uint64, attributes int16, value []byte) []byte {
		return encode(offset, offset, attributes, -1, []writtenRecord{{offset: offset, timestamp: 1000, key: []byte("k"), value: value}})
	}
	const gzip = 1
	malformed := batch(1, 0, nil)
	malformed[22] |= gzip // the low byte of the attributes
	kafka.SealBatch(malformed)

	for name, second := range map[string][]byte{
		"intact":                 batch(1, 0, nil),
		"malformed":              malformed,
		"too large as stored":    batch(1, 0, make([]byte, maxSampledBatch)),
		"too large when decoded": batch(1, gzip, make([]byte, maxSampledBatch)),
	} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		r.Log("t-0").Store(0, 1, slices.Concat(batch(0, 0, nil), second), nil)
		r.PutManifests()
		c := must(catalog.Open(t.Context(), options(b, Options{}).Options))
		topic := catalog.Topic{Cluster: catalogtest.Cluster, ID: catalogtest.TopicID, Name: "t"}
		l := must(c.OpenLog(t.Context(), catalog.ReadQuery{Partition: topic.Partition(0)}))

		keys, err := SampleKeys(t.Context(), l, 10)
		if name == "intact" && (err != nil || len(keys) != 2) {
			t.Errorf("%s: got %d keys and %v", name, len(keys), err)
		}
		if name != "intact" && (err == nil || !strings.Contains(err.Error(), "cannot be decoded") || len(keys) != 1) {
			t.Errorf("%s: got %d keys and %v", name, len(keys), err)
		}
	}
}
