package remotetest

import (
	"bytes"
	"testing"

	"github.com/tierfs/tierfs/internal/format/codec"
	"github.com/tierfs/tierfs/objstore"
)

// Frames changes the length and the bytes of content without zeros. An object can have the length
// of a sparse file by coincidence, so tests with random content must not rely on a difference.
func TestFrames(t *testing.T) {
	const overhead = crcSize + 8 + crcSize + footerSize // of an object with one frame
	for name, c := range map[string]struct {
		content    []byte
		sameLength bool
	}{
		"one byte":       {content: []byte("x")},
		"several frames": {content: bytes.Repeat([]byte("record"), FrameSize)},
		"trailing zeros": {content: append([]byte("record"), make([]byte, overhead)...), sameLength: true},
	} {
		t.Run(name, func(t *testing.T) {
			body, err := new(Frames).Encode(objstore.BytesBody(c.content))
			if err != nil {
				t.Fatal(err)
			}
			object, err := codec.ReadFrom(body.R)(0, body.Size)
			if err != nil {
				t.Fatal(err)
			}
			if (len(object) == len(c.content)) != c.sameLength {
				t.Errorf("the object has %d bytes, and the content %d", len(object), len(c.content))
			}
			if bytes.HasPrefix(object, c.content) {
				t.Error("the object begins with the content")
			}
			if got, err := Decode(object); err != nil || !bytes.Equal(got, c.content) {
				t.Errorf("the object does not decode to the content: %v", err)
			}
		})
	}
}
