package marker

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/zeebo/xxh3"
	"pgregory.net/rapid"
)

func golden(t testing.TB) []byte { return goldenFile(t, "v1.txt") }

// goldenFile reads a marker that an implementation in another language wrote. Each line has an
// offset, the bytes at that offset in hex, and a description.
func goldenFile(t testing.TB, name string) []byte {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	var b []byte
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if off, err := strconv.Atoi(f[0]); err != nil || off != len(b) {
			t.Fatalf("golden line %q is at offset %d", line, len(b))
		}
		field, err := hex.DecodeString(f[1])
		if err != nil {
			t.Fatal(err)
		}
		b = append(b, field...)
	}
	return b
}

// goldenMarker returns the marker in testdata/v1.txt.
func goldenMarker() Marker {
	return Marker{
		Start:          1472,
		End:            1952,
		Size:           1073741000,
		IndexSize:      262144,
		FirstTimestamp: -1,
		MaxTimestamp:   1772323200000000,
		Incarnation:    Incarnation{0x10, 0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18, 0x19, 0x1a, 0x1b, 0x1c, 0x1d, 0x1e, 0x1f},
		UploadID:       0x0123456789abcdef,
		LogHash:        xxh3.Hash128([]byte("the bytes of a log")).Bytes(),
	}
}

// Both format versions match the output of another implementation, and only a marker with a flag
// uses version 2.
func TestGolden(t *testing.T) {
	flagged := goldenMarker()
	flagged.Flags = FlagBlockChecksums
	shared := goldenMarker()
	shared.Flags, shared.RefID = FlagSidecar|FlagShared, 0x8899aabbccddeeff
	for file, r := range map[string]Marker{"v1.txt": goldenMarker(), "v2.txt": flagged, "v2-shared.txt": shared} {
		want := goldenFile(t, file)
		t.Run("marshal "+file, func(t *testing.T) {
			got := r.Marshal()
			if diff := cmp.Diff(hex.Dump(want), hex.Dump(got[:])); diff != "" {
				t.Error(diff)
			}
		})
		t.Run("parse "+file, func(t *testing.T) {
			got, err := Parse(want)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(r, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// seal recomputes the checksum, so that a test reaches the other checks.
func seal(b []byte) {
	sum := xxh3.Hash(b[:104])
	if b[8] == 2 {
		sum = xxh3.Hash(slices.Concat(b[:104], b[112:]))
	}
	binary.LittleEndian.PutUint64(b[104:], sum)
}

// Each kind of invalid marker is rejected with its own error, even if its checksum is correct.
func TestParseRejects(t *testing.T) {
	put16 := func(off int, v uint16) func([]byte) {
		return func(b []byte) { binary.LittleEndian.PutUint16(b[off:], v) }
	}
	put64 := func(off int, v uint64) func([]byte) {
		return func(b []byte) { binary.LittleEndian.PutUint64(b[off:], v) }
	}
	set := func(off int, v byte) func([]byte) {
		return func(b []byte) { b[off] = v }
	}
	for _, tc := range []struct {
		name  string
		spoil func([]byte)
		want  error
		field string
	}{
		{"magic", set(7, 'k'), ErrMagic, ""},
		{"version 0", put16(8, 0), ErrVersion, ""},
		{"version 3", put16(8, 3), ErrVersion, ""},
		{"version 257", put16(8, 257), ErrVersion, ""},
		{"lowest flag", put16(10, 1), ErrField, "Flags"},
		{"highest flag", put16(10, 1<<15), ErrField, "Flags"},
		{"first reserved byte", set(12, 1), ErrReserved, ""},
		{"last reserved byte", set(15, 0x80), ErrReserved, ""},
		{"end below start", put64(24, 1471), ErrField, "End"},
		{"size zero", put64(32, 0), ErrField, "Size"},
		{"size negative", put64(32, 1<<63), ErrField, "Size"},
		{"index size negative", put64(40, math.MaxUint64), ErrField, "IndexSize"},
		{"incarnation zero", func(b []byte) { clear(b[64:80]) }, ErrField, "Incarnation"},
		{"upload id zero", put64(80, 0), ErrField, "UploadID"},
		{"first byte of the zeros", set(112, 1), ErrReserved, ""},
		{"last byte of the zeros", set(127, 1), ErrReserved, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := golden(t)
			tc.spoil(b)
			seal(b)
			wantRejected(t, b, tc.want, tc.field)
		})
	}
	for name, spoil := range map[string]func([]byte){
		"encoding 4":       set(12, 4),
		"stored size":      put64(112, 1),
		"a later flag":     put16(10, 9),
		"version 2, plain": put16(10, 0),
	} {
		t.Run(name, func(t *testing.T) {
			b := goldenFile(t, "v2.txt")
			spoil(b)
			seal(b)
			wantRejected(t, b, ErrEncoding, "")
		})
	}
	for name, spoil := range map[string]func([]byte){
		"a reference without its flag": put64(120, 1),
		"shared without a reference":   put16(10, 4),
	} {
		t.Run(name, func(t *testing.T) {
			b := goldenFile(t, "v2.txt")
			spoil(b)
			seal(b)
			wantRejected(t, b, ErrField, "RefID")
		})
	}
	for _, flags := range []byte{1, 2, 3} {
		b := goldenFile(t, "v2.txt")
		b[10] = flags
		seal(b)
		if r, err := Parse(b); err != nil || r.Flags != uint16(flags) {
			t.Errorf("flags %d: %+v, %v", flags, r, err)
		}
	}
	t.Run("checksum", func(t *testing.T) {
		b := golden(t)
		b[104] ^= 1
		wantRejected(t, b, ErrChecksum, "")
	})
	for _, n := range []int{0, 1, Size - 1, Size + 1} {
		t.Run(fmt.Sprintf("%d bytes", n), func(t *testing.T) {
			b := append(golden(t), 0)
			wantRejected(t, b[:n], ErrSize, "")
		})
	}
	t.Run("all zeros", func(t *testing.T) {
		wantRejected(t, make([]byte, Size), ErrMagic, "")
	})
}

// wantRejected checks that Parse returns exactly one of the sentinel errors, and a zero Marker.
func wantRejected(t *testing.T, b []byte, want error, field string) {
	t.Helper()
	r, err := Parse(b)
	for _, s := range []error{ErrSize, ErrMagic, ErrVersion, ErrChecksum, ErrReserved, ErrEncoding, ErrField} {
		if errors.Is(err, s) != (s == want) {
			t.Errorf("Parse: %v, want %v", err, want)
		}
	}
	var fe *FieldError
	if errors.As(err, &fe) != (field != "") || (fe != nil && fe.Field != field) {
		t.Errorf("Parse: %v, want the field %q named", err, field)
	}
	if r != (Marker{}) {
		t.Errorf("Parse returned %+v together with its error", r)
	}
}

// A marker preserves an encoding and its stored size. A marker with only one of the two, or
// with an encoding but no sidecar object, is invalid.
func TestEncoding(t *testing.T) {
	want, err := Parse(goldenFile(t, "v2-shared.txt"))
	if err != nil {
		t.Fatal(err)
	}
	want.Flags, want.Encoding, want.StoredSize = want.Flags|FlagSidecar, lastEncoding, 1<<33
	b := want.Marshal()
	if got, err := Parse(b[:]); got != want || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	for name, spoil := range map[string]func(*Marker){
		"no encoding":       func(r *Marker) { r.Encoding = 0 },
		"a later encoding":  func(r *Marker) { r.Encoding = lastEncoding + 1 },
		"no stored size":    func(r *Marker) { r.StoredSize = 0 },
		"a negative size":   func(r *Marker) { r.StoredSize = -1 },
		"no sidecar object": func(r *Marker) { r.Flags &^= FlagSidecar },
	} {
		r := want
		spoil(&r)
		b := r.Marshal()
		if _, err := Parse(b[:]); err == nil || !errors.Is(r.Validate(), ErrField) {
			t.Errorf("%s: Parse returned %v, and Validate %v", name, err, r.Validate())
		}
	}
}

// A marker with any single flipped bit is rejected.
func TestParseRejectsEveryFlippedBit(t *testing.T) {
	for _, file := range []string{"v1.txt", "v2.txt", "v2-shared.txt"} {
		want := goldenFile(t, file)
		for bit := range Size * 8 {
			b := bytes.Clone(want)
			b[bit/8] ^= 1 << (bit % 8)
			if _, err := Parse(b); err == nil {
				t.Errorf("%s: bit %d of byte %d flipped: accepted", file, bit%8, bit/8)
			}
		}
	}
}

// Markers with extreme but legal values are read back unchanged.
func TestParseAcceptsLimits(t *testing.T) {
	for name, change := range map[string]func(*Marker){
		"one message":         func(r *Marker) { r.End = r.Start },
		"highest offsets":     func(r *Marker) { r.Start, r.End = math.MaxUint64, math.MaxUint64 },
		"lowest offsets":      func(r *Marker) { r.Start, r.End = 0, 0 },
		"largest sizes":       func(r *Marker) { r.Size, r.IndexSize = math.MaxInt64, math.MaxInt64 },
		"no index":            func(r *Marker) { r.IndexSize = 0 },
		"earliest timestamps": func(r *Marker) { r.FirstTimestamp, r.MaxTimestamp = math.MinInt64, math.MinInt64 },
		"timestamps crossed":  func(r *Marker) { r.FirstTimestamp, r.MaxTimestamp = 2, 1 },
		"log hash zero":       func(r *Marker) { r.LogHash = [16]byte{} },
	} {
		t.Run(name, func(t *testing.T) {
			r := goldenMarker()
			change(&r)
			b := r.Marshal()
			got, err := Parse(b[:])
			if err != nil || got != r {
				t.Errorf("Parse = %+v, %v, want %+v", got, err, r)
			}
		})
	}
}

// Parse accepts exactly the markers that Validate accepts, and returns them unchanged.
func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := Marker{
			Flags:          uint16(rapid.IntRange(0, 8).Draw(t, "flags")),
			RefID:          RefID(rapid.Uint64Range(0, 2).Draw(t, "hold")),
			Start:          rapid.Uint64().Draw(t, "start"),
			End:            rapid.Uint64().Draw(t, "end"),
			Size:           rapid.Int64().Draw(t, "size"),
			IndexSize:      rapid.Int64().Draw(t, "index size"),
			FirstTimestamp: rapid.Int64().Draw(t, "first"),
			MaxTimestamp:   rapid.Int64().Draw(t, "max"),
			UploadID:       UploadID(rapid.Uint64().Draw(t, "upload id")),
		}
		copy(r.Incarnation[:], rapid.SliceOfN(rapid.Byte(), 0, 16).Draw(t, "incarnation"))
		copy(r.LogHash[:], rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "hash"))
		b := r.Marshal()
		got, err := Parse(b[:])
		if valid := r.Validate() == nil; valid != (err == nil) {
			t.Fatalf("Validate: %v, Parse: %v", r.Validate(), err)
		}
		if err == nil && got != r {
			t.Fatalf("Parse = %+v, want %+v", got, r)
		}
	})
}

// FuzzParse checks that Parse never panics, and that an accepted marker is valid and has exactly
// one encoding. Each input is tried unchanged, and again with the right length, magic, version and
// checksum, to get past those checks.
func FuzzParse(f *testing.F) {
	f.Add(golden(f))
	f.Add(goldenFile(f, "v2.txt"))
	f.Add(goldenFile(f, "v2-shared.txt"))
	f.Add([]byte{})
	f.Add(make([]byte, Size))
	f.Fuzz(func(t *testing.T, data []byte) {
		check := func(b []byte) {
			r, err := Parse(b)
			if err != nil {
				return
			}
			if err := r.Validate(); err != nil {
				t.Errorf("accepted an invalid record: %v", err)
			}
			if again := r.Marshal(); !bytes.Equal(again[:], b) {
				t.Errorf("accepted\n%swhich is written as\n%s", hex.Dump(b), hex.Dump(again[:]))
			}
		}
		check(data)
		b := make([]byte, Size)
		copy(b, data)
		for _, version := range []string{"\x01\x00", "\x02\x00"} {
			copy(b, "TIERFSMK"+version)
			seal(b)
			check(b)
		}
	})
}
