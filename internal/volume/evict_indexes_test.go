package volume

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// Under a running broker, a repair writes only those files of another replica that cannot harm it.
func TestDropUnsafeIndexes(t *testing.T) {
	index := func(offsetsAndPositions ...uint32) (raw []byte) {
		for _, field := range offsetsAndPositions {
			raw = binary.BigEndian.AppendUint32(raw, field)
		}
		return raw
	}
	same := index(10, 100, 20, 200)
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		t.Fatal(err)
	}

	const all = ".index .timeindex .txnindex"
	for name, c := range map[string]struct {
		index, timeIndex []byte
		written          string
	}{
		"another replica's":   {index: index(15, 150), written: ".txnindex"},
		"short":               {index: same[:8], written: all},
		"missing":             {written: all},
		"zeros":               {index: make([]byte, len(same)), written: all},
		"more zeros":          {index: make([]byte, 2*len(same)), written: ".timeindex .txnindex"},
		"wrong offsets":       {index: index(74, 100, 84, 200), written: all},
		"beyond the end":      {index: index(15, 1500), written: all},
		"with a trailer":      {index: append(slices.Clone(same), "done"...), written: all},
		"a longer time index": {index: same, timeIndex: make([]byte, 24), written: ".index .txnindex"},
	} {
		stored := map[string][]byte{".index": same, ".timeindex": make([]byte, 12), ".txnindex": make([]byte, 34)}
		dropUnsafeIndexes(stored, map[string][]byte{".index": c.index, ".timeindex": c.timeIndex}, 300, kafka)
		if got := strings.Join(slices.Sorted(maps.Keys(stored)), " "); got != c.written {
			t.Errorf("%s: the repair writes %s", name, got)
		}
	}
}
