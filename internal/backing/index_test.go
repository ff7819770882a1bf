package backing

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// An index matches its segment only if every entry points to the start of a batch.
func TestIndexVerifier(t *testing.T) {
	log, index, _ := segmenttest.Kafka(0, 40, 2, 500)
	moved := bytes.Clone(index)
	last := moved[len(moved)-4:]
	binary.BigEndian.PutUint32(last, binary.BigEndian.Uint32(last)+1)
	for what, c := range map[string]struct {
		index []byte
		says  string // "" if the index matches
	}{
		"its own":                  {index, ""},
		"none":                     {nil, ""},
		"with fewer entries":       {index[8:], ""},
		"that points into a batch": {moved, "no batch starts at"},
		"that is none":             {[]byte("x"), "index"},
	} {
		p := NewIndexVerifier(c.index, int64(len(log)), segment.Kafka)
		if _, err := segment.Walk(bytes.NewReader(log), int64(len(log)), 0, segment.Kafka, p.Visit); err != nil {
			t.Fatal(err)
		}
		if err := p.Err(); (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("an index %s: %v", what, err)
		}
	}
}
