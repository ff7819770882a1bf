package remote

import (
	"bytes"
	"io"
	"maps"
	"testing"
)

// The directory alone describes the same files as the whole object does.
func FuzzListSidecar(f *testing.F) {
	content, size, err := NewSidecar([]SidecarFile{
		{Suffix: ".index", Size: 5000, R: bytes.NewReader(make([]byte, 5000))},
		{Suffix: ".timeindex", R: bytes.NewReader(nil)},
	})
	if err != nil {
		f.Fatal(err)
	}
	object, err := io.ReadAll(io.NewSectionReader(content, 0, size))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(object)
	f.Add(object[:len(object)-1])
	f.Add(appendSidecarTrailer(make([]byte, sidecarEntry-1)))
	f.Fuzz(func(t *testing.T, object []byte) {
		infos, err := listSidecar(object, int64(len(object)))
		if files, whole := ParseSidecar(object); whole == nil && (err != nil || !maps.Equal(infos, DescribeSidecars(files))) {
			t.Errorf("got %v, %v for an intact object", infos, err)
		}
	})
}
