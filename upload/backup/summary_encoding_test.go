package backup

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

func FuzzSection(f *testing.F) {
	p := tail.Partition{Name: "a-0", TopicID: "t", Start: 9, Uploaded: 5, Watermark: 20, Pieces: []tail.Piece{{From: 5, Next: 8}, {From: 12, Next: 30}}}
	for i := range 6 {
		p.Epochs = append(p.Epochs, kafka.Epoch{Epoch: int32(2 * i), Start: uint64(9 + i)})
	}
	x := &tail.Index{Volume: "v", Partitions: []tail.Partition{p}, History: []tail.Removal{
		{Name: "a-0", TopicID: "t", Pieces: []tail.Piece{{From: 0, Next: 2}}},
		{Name: "a-0", TopicID: "t", Pieces: []tail.Piece{{From: 2, Next: 5}}, Cleaned: true},
	}}
	common := fingerprintsOf(x)
	own := ownReplicas{common[0]: {{Partition: p}}}
	section := append(encodeHeader(x), encodeEntries(x)[common[0]]...)
	e := excerpt{common: common}
	err := e.decodeSection(section, excerpt{}, own)
	if want := currentReplicas(x, func(replicaKey) bool { return true }); err != nil || fmt.Sprint(e.replicas) != fmt.Sprint(want) {
		f.Errorf("got %v, %v; want %v", e.replicas, err, want)
	}
	for n := range section {
		if e.decodeSection(section[:n], excerpt{}, own) == nil {
			f.Errorf("the first %d bytes are accepted", n)
		}
	}
	p.Epochs = p.Epochs[2:]
	if e.decodeSection(section, excerpt{}, ownReplicas{common[0]: {{Partition: p}}}) == nil {
		f.Error("a reader that lacks an omitted epoch accepts the section")
	}
	f.Add(section)
	f.Fuzz(func(_ *testing.T, b []byte) {
		decodeChanges(b)
		_ = new(excerpt).decodeSection(b, excerpt{}, own)
	})
}
