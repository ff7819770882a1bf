package iggy

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

func below(records ...[]byte) uint64 {
	wal := slices.Concat(records...)
	return committedBelow(bytes.NewReader(wal), int64(len(wal)))
}

func TestCommittedBelow(t *testing.T) {
	r := segmenttest.IggyRecord
	for name, c := range map[string]struct {
		records [][]byte
		want    uint64
	}{
		"no records":                     {nil, 0},
		"a roll after the commit":        {[][]byte{r(7, 6, 100), r(8, 7, 200)}, 200},
		"a roll before the commit":       {[][]byte{r(6, 5, 100), r(7, 6, 100), r(8, 6, 200)}, 100},
		"two rolls before the commit":    {[][]byte{r(6, 5, 100), r(7, 5, 200), r(8, 5, 300)}, 100},
		"a later record has the commit":  {[][]byte{r(7, 6, 100), r(8, 6, 200), r(9, 7, 200)}, 200},
		"a record is not written back":   {[][]byte{r(6, 5, 100), make([]byte, walBlock), r(8, 5, 200)}, 0},
		"a record is missing":            {[][]byte{r(5, 4, 100), r(8, 6, 200)}, 0},
		"the last record is incomplete":  {[][]byte{r(7, 6, 100), r(8, 7, 200)[:1000]}, 100},
		"the last record has a bit flip": {[][]byte{r(7, 6, 100), slices.Replace(r(8, 6, 200), 216, 217, 7)}, 0},
	} {
		if got := below(c.records...); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// The file is from Iggy 0.10.0: nine batches in the first segment and one in the second, sent one after the other,
// and then the offset of a consumer.
func TestRealWAL(t *testing.T) {
	packed, err := os.ReadFile("testdata/prepares-0.wal.gz")
	if err != nil {
		t.Fatal(err)
	}
	unpacker, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	wal, err := io.ReadAll(unpacker)
	if err != nil {
		t.Fatal(err)
	}

	for records, want := range map[int]uint64{9: 0, 10: 63, 11: 63} {
		if got := below(wal[:records*walBlock]); got != want {
			t.Errorf("after %d records: got %d, want %d", records, got, want)
		}
	}
}

func FuzzCommittedBelow(f *testing.F) {
	f.Add(slices.Concat(segmenttest.IggyRecord(1, 0, 0), segmenttest.IggyRecord(2, 1, 100)))
	f.Fuzz(func(t *testing.T, wal []byte) {
		if got := below(wal); got != 0 && len(wal) < walBlock {
			t.Errorf("%d bytes show a commit", len(wal))
		}
	})
}

// A view change leaves the segment that it has discarded, without a link and without an index entry.
func TestLeftoverOfAViewChange(t *testing.T) {
	dir := t.TempDir()
	opened, err := os.Open(dir)
	err = errors.Join(err, os.CopyFS(dir, fstest.MapFS{
		"00000000000000000200.log":   {},
		"00000000000000000230.log":   {},
		"00000000000000000230.index": {},
		"00000000000000000260.log":   {},
		"00000000000000000260.index": {Data: make([]byte, 24)},
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()

	for start, want := range map[uint64]bool{200: false, 230: false, 260: true} {
		if IsCommitted(int(opened.Fd()), start, start+30) != want {
			t.Errorf("segment %d counts as committed: %v", start, !want)
		}
	}
}

func TestInitializationRecord(t *testing.T) {
	if got := InitializationRecord(layout.Partition{Topic: "3/2", Number: "5"}); got != "partition-initialization/12886999045/created.revision" {
		t.Error(got)
	}
}

func FuzzParseAnchor(f *testing.F) {
	f.Add(Anchor{Start: 1, End: 2, Next: 9}.Encode())
	f.Fuzz(func(t *testing.T, content []byte) {
		if a, ok := ParseAnchor(content); ok != bytes.Equal(a.Encode(), content) {
			t.Errorf("%x gives %+v, %v", content, a, ok)
		}
	})
}
