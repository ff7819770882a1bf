package codec

import (
	"hash/crc32"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// A body has a CRC-32C only if its store uses one.
func TestCRC32COnlyForStoresThatUseIt(t *testing.T) {
	key := must(NewKey())(t)
	content := objstore.BytesBody(text(FrameSize + 1))
	for _, want := range []bool{true, false} {
		for name, body := range map[string]objstore.Body{
			"encrypted":  must(Encrypt(t.Context(), NewChecksums(want), key, content, Label{}))(t),
			"compressed": must(NewCompressor(1).Compress(t.Context(), NewChecksums(want), new(spool), content, Label{}))(t),
		} {
			sum := crc32.Checksum(bytesOf(t, body), crc32.MakeTable(crc32.Castagnoli))
			if has := body.CRC32C != nil; has != want {
				t.Errorf("%s: has a CRC-32C: %v, want %v", name, has, want)
			} else if has && *body.CRC32C != sum {
				t.Errorf("%s: the CRC-32C is %08x, want %08x", name, *body.CRC32C, sum)
			}
		}
	}
}
