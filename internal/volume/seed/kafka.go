package seed

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/layout"
)

// Checkpoint formats offsets as one of Kafka's checkpoint files. It is the inverse of
// [layout.ParseCheckpoint].
func Checkpoint(offsets map[layout.Partition]uint64) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "0\n%d\n", len(offsets))
	for _, p := range slices.SortedFunc(maps.Keys(offsets), func(a, b layout.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	}) {
		fmt.Fprintf(&b, "%s %s %d\n", p.Topic, p.Number, offsets[p])
	}
	return b.Bytes()
}
