package volume

import (
	"encoding/binary"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// A repair under a running broker keeps only an index that is valid and describes other batches.
func TestIndexesOtherBatches(t *testing.T) {
	index := func(offsetsAndPositions ...uint32) (raw []byte) {
		for _, field := range offsetsAndPositions {
			raw = binary.BigEndian.AppendUint32(raw, field)
		}
		return raw
	}
	stored := index(10, 100, 20, 200)

	for name, c := range map[string]struct {
		local []byte
		want  bool
	}{
		"another replica's": {index(15, 150), true},
		"the same":          {stored, false},
		"short":             {stored[:8], false},
		"missing":           {nil, false},
		"zeros":             {make([]byte, len(stored)), false},
		"wrong offsets":     {index(74, 100, 84, 200), false},
		"beyond the end":    {index(15, 1500), false},
	} {
		if got := indexesOtherBatches(c.local, stored, 300, segment.Kafka); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
