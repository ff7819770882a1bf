//go:build system

package recovery

import (
	"encoding/json"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/backing"
)

// segmentFile returns the name of a segment of partition 0, relative to the log directory.
func segmentFile(topic string, base int64) string {
	return filepath.Join(topic+"-0", backing.SegmentName(uint64(base)))
}

// listedSegment is a segment as `tierfs ls --json` prints it.
type listedSegment struct {
	Size          int64
	State, Object string
}

// listSegments returns the segments of partition 0 of a topic, the active one last.
func listSegments(f *fixture.Node, topic string) (all []listedSegment) {
	f.T.Helper()
	f.Must(json.Unmarshal([]byte(f.Tierfs("ls", "--json", filepath.Join(f.View(), topic+"-0"))), &all))
	return all
}

// awaitUploads waits until each sealed segment of a topic has an object.
func awaitUploads(f *fixture.Node, topic string) {
	f.T.Helper()
	f.Eventually("the sealed segments of "+topic+" are uploaded", func() (bool, error) {
		all := listSegments(f, topic)
		return !slices.ContainsFunc(all[:len(all)-1], func(s listedSegment) bool { return s.Object == "" }), nil
	})
}
