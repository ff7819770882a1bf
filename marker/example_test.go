package marker_test

import (
	"errors"
	"fmt"
	"log"

	"github.com/tierfs/tierfs/marker"
)

// A marker is encoded in 128 bytes, and Parse detects any damage to them.
func Example() {
	m := marker.Marker{
		Start: 1000, End: 1999, Size: 64 << 20,
		Incarnation: marker.NewIncarnation(), UploadID: marker.NewUploadID(),
	}
	encoded := m.Marshal()

	decoded, err := marker.Parse(encoded[:])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d bytes describe offsets %d to %d\n", len(encoded), decoded.Start, decoded.End)

	encoded[20] ^= 1
	_, err = marker.Parse(encoded[:])
	fmt.Println("damage detected:", errors.Is(err, marker.ErrChecksum))
	// Output:
	// 128 bytes describe offsets 1000 to 1999
	// damage detected: true
}
