package remote

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
)

func sidecarFile(suffix, content string) SidecarFile {
	return SidecarFile{Suffix: suffix, Size: int64(len(content)), R: bytes.NewReader([]byte(content))}
}

func encodeSidecar(t testing.TB, files ...SidecarFile) []byte {
	t.Helper()
	r, size, err := NewSidecar(files)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(io.NewSectionReader(r, 0, size))
	if err != nil || int64(len(b)) != size {
		t.Fatalf("%d of %d bytes, %v", len(b), size, err)
	}
	return b
}

func sampleSidecar(t testing.TB) []byte {
	return encodeSidecar(t, sidecarFile(".index", "positions"), sidecarFile(".timeindex", "times"), sidecarFile(".txnindex", ""), sidecarFile(".snapshot", "producers"))
}

// The files come back by their suffixes, an empty one too, and the first one is a plain range of
// the object.
func TestSidecar(t *testing.T) {
	b := sampleSidecar(t)
	got, err := ParseSidecar(b)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{".index": "positions", ".timeindex": "times", ".txnindex": "", ".snapshot": "producers"}
	have := map[string]string{}
	for suffix, content := range got {
		have[suffix] = string(content)
	}
	if !maps.Equal(want, have) {
		t.Errorf("got %q, want %q", have, want)
	}
	if !bytes.HasPrefix(b, []byte("positions")) {
		t.Errorf("the object begins with %q", b[:9])
	}
}

// The content can be read in any pieces: a store does, and one that tries again does from the start.
func TestSidecarContent(t *testing.T) {
	r, size, err := NewSidecar([]SidecarFile{sidecarFile(".index", "positions"), sidecarFile(".empty", ""), sidecarFile(".timeindex", "times")})
	if err != nil {
		t.Fatal(err)
	}
	want := encodeSidecar(t, sidecarFile(".index", "positions"), sidecarFile(".empty", ""), sidecarFile(".timeindex", "times"))
	if err := iotest.TestReader(io.NewSectionReader(r, 0, size), want); err != nil {
		t.Error(err)
	}
}

// Neither a cut nor any changed bit passes for a sidecar object.
func TestDamagedSidecar(t *testing.T) {
	b := sampleSidecar(t)
	for i := range b {
		if _, err := ParseSidecar(b[:i]); !errors.Is(err, ErrSidecar) {
			t.Errorf("truncated to %d of %d bytes: %v", i, len(b), err)
		}
		for bit := range 8 {
			changed := bytes.Clone(b)
			changed[i] ^= 1 << bit
			if _, err := ParseSidecar(changed); !errors.Is(err, ErrSidecar) && !errors.Is(err, ErrNewerSidecar) {
				t.Errorf("bit %d of byte %d changed: %v", bit, i, err)
			}
		}
	}
}

// A later form is refused by name, and is not taken for damage.
func TestNewerSidecar(t *testing.T) {
	b := sampleSidecar(t)
	binary.LittleEndian.PutUint16(b[len(b)-12:], 2)
	if _, err := ParseSidecar(b); !errors.Is(err, ErrNewerSidecar) {
		t.Error(err)
	}
}

// A file that is shorter than it was, or cannot be recreated under its name, gives no object.
func TestNewSidecarRefuses(t *testing.T) {
	short := sidecarFile(".index", "positions")
	short.Size++
	if _, _, err := NewSidecar([]SidecarFile{short}); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a short file: %v", err)
	}
	for _, suffix := range []string{"", ".", "index", "./../x", ".a\x00"} {
		if _, _, err := NewSidecar([]SidecarFile{sidecarFile(suffix, "x")}); err == nil {
			t.Errorf("the suffix %q is taken", suffix)
		}
	}
}

// FuzzParseSidecar: what is read as a sidecar object is the one that would be written for its
// files. Each input is also tried as a directory behind some content, with a right trailer.
func FuzzParseSidecar(f *testing.F) {
	f.Add(sampleSidecar(f), 0)
	f.Add(encodeSidecar(f), 0)
	directory := sampleSidecar(f)
	f.Add(directory[:len(directory)-sidecarTrailer], len("positionstimesproducers"))
	f.Fuzz(func(t *testing.T, b []byte, content int) {
		check := func(b []byte) {
			files, err := parseSidecar(b)
			if err != nil {
				return
			}
			var again []SidecarFile
			for _, file := range files {
				again = append(again, sidecarFile(file.suffix, string(file.content)))
			}
			if diff := cmp.Diff(b, encodeSidecar(t, again...)); diff != "" {
				t.Error(diff)
			}
		}
		check(b)
		if content >= 0 && content <= len(b) {
			check(append(bytes.Clone(b[:content]), appendSidecarTrailer(bytes.Clone(b[content:]))...))
		}
	})
}
