package remote_test

import (
	"maps"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

func TestListSidecar(t *testing.T) {
	for _, encoding := range append(encodings(), remote.Plain) {
		for _, index := range [][]byte{randomBytes(16), randomBytes(600 << 10)} {
			bare, store, s := upload(t, encoding, text(3000), index)
			object, _ := bare.Bytes(s.Stem + bucket.SidecarSuffix)
			got, err := s.ListSidecar(t.Context(), store, int64(len(object)))
			if want := remote.DescribeSidecars(map[string][]byte{".index": index}); err != nil || !maps.Equal(got, want) {
				t.Errorf("encoding %d: got %v, %v, want %v", encoding, got, err, want)
			}
		}
	}
}
