package integration

import (
	be "encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/segment/segmenttest"
)

// ageSegments converts the first segments of a topic's partition 0 to the message format from
// before Kafka 0.11, as found on an upgraded broker. The broker must be stopped.
func (f *fixture) ageSegments(topic string) {
	f.t.Helper()
	logs := slices.Sorted(maps.Keys(keep(sealed(f.segments()), topic+"-0/")))
	if len(logs) < 4 {
		f.t.Fatalf("%s has %d sealed segments", topic, len(logs))
	}
	for i, path := range logs[:3] {
		f.ageSegment(path, i == 2)
	}
}

// ageSegment rewrites a segment of the stopped broker in message version 1, or only the first half
// of its batches if half is set. It removes the indexes, which the broker rebuilds.
func (f *fixture) ageSegment(path string, half bool) {
	f.t.Helper()
	whole := filepath.Join(f.BackingDir, path)
	log, err := os.ReadFile(whole)
	f.must(err)
	var aged []byte
	for at := 0; at < len(log); {
		batch := log[at : at+12+int(be.BigEndian.Uint32(log[at+8:]))]
		if half && at > len(log)/2 {
			aged = append(aged, batch...)
		} else {
			aged = append(aged, messagesOf(batch)...)
		}
		at += len(batch)
	}
	f.must(os.WriteFile(whole, aged, 0o644))
	for _, suffix := range []string{".index", ".timeindex"} {
		f.must(os.Remove(strings.TrimSuffix(whole, ".log") + suffix))
	}
}

// messagesOf are the records of an uncompressed batch, which have no headers, as messages of version 1.
func messagesOf(batch []byte) (out []byte) {
	base, first := be.BigEndian.Uint64(batch), int64(be.BigEndian.Uint64(batch[27:]))
	rest := batch[61:]
	number := func() int64 {
		v, n := be.Varint(rest)
		rest = rest[n:]
		return v
	}
	bytes := func() []byte {
		n := number()
		if n < 0 {
			return nil
		}
		b := rest[:n]
		rest = rest[n:]
		return b
	}
	for len(rest) > 0 {
		number()        // length
		rest = rest[1:] // attributes
		at, offset := number(), number()
		key, value := bytes(), bytes()
		number() // headers: none
		out = append(out, segmenttest.KafkaMessage(base+uint64(offset), 1, time.UnixMilli(first+at), key, value)...)
	}
	return out
}
