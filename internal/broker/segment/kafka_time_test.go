package segment_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// A position maps to its time, and a time maps to the position of the records before it, also
// outside the range of the indexes.
func TestKafkaTimes(t *testing.T) {
	var offsets, times []byte
	for i := range int64(100) { // every 10 offsets, 4 KiB and 1000 ms
		n := i + 1
		offsets = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(offsets, uint32(10*n)), uint32(4096*n))
		times = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(times, uint64(1000*n)), uint32(10*n))
	}
	k := segment.KafkaTimes{Offsets: bytes.NewReader(offsets), OffsetsSize: 800, Times: bytes.NewReader(times), TimesSize: 1200}
	for _, c := range []struct{ position, at int64 }{{0, 0}, {4095, 0}, {4096, 1000}, {50 * 4096, 50_000}, {50*4096 + 1, 50_000}, {1 << 30, 100_000}} {
		if at, err := k.TimeAt(c.position); at != c.at || err != nil {
			t.Errorf("position %d: time %d, %v; want %d", c.position, at, err, c.at)
		}
	}
	for _, c := range []struct{ at, position int64 }{{0, 0}, {1000, 0}, {1001, 4096}, {50_001, 50 * 4096}, {1 << 40, 100 * 4096}} {
		if position, err := k.PositionAt(c.at); position != c.position || err != nil {
			t.Errorf("time %d: position %d, %v; want %d", c.at, position, err, c.position)
		}
	}
	k.TimesSize *= 2 // the file is shorter than it was
	if _, err := k.PositionAt(1 << 40); err == nil {
		t.Error("an index that ends too early is no error")
	}
}
