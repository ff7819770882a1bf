package seed

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

func batchesAt(offsets ...uint64) (data []byte) {
	for _, offset := range offsets {
		data = append(data, segmenttest.KafkaBatch(offset, segmenttest.Time(1), [][]byte{make([]byte, 300)})...)
	}
	return data
}

func writeStream(t *testing.T, s Stream) (string, Written, error) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	written, err := Options{UID: os.Geteuid(), GID: os.Getegid()}.WriteStream(int(dir.Fd()), s)
	return dir.Name(), written, err
}

func byteByByte(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.Copy(w, iotest.OneByteReader(bytes.NewReader(data)))
		return err
	}
}

func TestStreamRolls(t *testing.T) {
	for name, tc := range map[string]struct {
		stream        Stream
		offsets, want []uint64
	}{
		"no batches":       {Stream{}, nil, nil},
		"size":             {Stream{MaxBytes: int64(len(batchesAt(0, 1)))}, []uint64{5, 6, 7, 8, 9}, []uint64{5, 7, 9}},
		"a large batch":    {Stream{MaxBytes: 10}, []uint64{5, 6}, []uint64{5, 6}},
		"a gap":            {Stream{}, []uint64{5, 6, 9}, []uint64{5, 9}},
		"compacted":        {Stream{Compacted: true, Base: 2}, []uint64{5, 6, 9}, []uint64{2}},
		"boundaries":       {Stream{Boundaries: []uint64{6, 8}}, []uint64{5, 6, 7, 8}, []uint64{5, 6, 8}},
		"range of offsets": {Stream{Compacted: true}, []uint64{0, 1<<31 - 1, 1 << 31}, []uint64{0, 1 << 31}},
	} {
		t.Run(name, func(t *testing.T) {
			want := batchesAt(tc.offsets...)
			tc.stream.Write = byteByByte(want)
			dir, written, err := writeStream(t, tc.stream)
			if err != nil || !slices.Equal(written.Starts, tc.want) || written.Bytes != int64(len(want)) {
				t.Fatalf("got %+v, %v; want the segments %v", written, err, tc.want)
			}
			var got []byte
			for _, base := range written.Starts {
				data, err := os.ReadFile(filepath.Join(dir, segment.FormatBaseOffset(base)+".log"))
				if files, _ := filepath.Glob(filepath.Join(dir, segment.FormatBaseOffset(base)+".*index")); err != nil || len(files) != 2 {
					t.Errorf("the segment %d has the indexes %v: %v", base, files, err)
				}
				got = append(got, data...)
			}
			if !bytes.Equal(got, want) {
				t.Error("the segments differ from the stream")
			}
		})
	}
}

func TestStreamFails(t *testing.T) {
	flipped := batchesAt(0, 1)
	flipped[100] ^= 1
	for name, data := range map[string][]byte{"flipped": flipped, "torn": batchesAt(0, 1)[:500], "descending": batchesAt(3, 2, 4)} {
		if _, _, err := writeStream(t, Stream{Write: byteByByte(data)}); !errors.Is(err, kafka.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	failure := errors.New("the store is unreachable")
	_, _, err := writeStream(t, Stream{Write: func(w io.Writer) error { return errors.Join(byteByByte(batchesAt(0))(w), failure) }})
	if !errors.Is(err, failure) {
		t.Errorf("the source failed at a batch boundary: %v", err)
	}
}
