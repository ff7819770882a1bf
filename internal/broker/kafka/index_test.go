package kafka

import "testing"

func TestUntrimmedIndexes(t *testing.T) {
	padding := make([]byte, 29) // it ends inside an entry

	offsets := append(OffsetIndex{0, 0, 0, 5, 0, 0, 1, 0, 0, 0, 0, 9, 0, 0, 2, 0}, padding...)
	if offsets.Len() != 2 || offsets.At(1) != (OffsetEntry{9, 512}) {
		t.Errorf("got %d entries, of which the second is %+v", offsets.Len(), offsets.At(1))
	}
	for relative, want := range map[uint64]int64{4: 0, 5: 256, 8: 256, 1 << 40: 512} {
		if got := offsets.Position(relative); got != want {
			t.Errorf("offset %d has the position %d, want %d", relative, got, want)
		}
	}

	times := append(TimeIndex{0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 3}, padding...)
	if times.Len() != 1 || times.At(0) != (TimeEntry{258, 3}) {
		t.Errorf("got %d entries, of which the first is %+v", times.Len(), times.At(0))
	}
}
