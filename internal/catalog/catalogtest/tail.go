package catalogtest

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
)

// Tail adds the pieces between consecutive offsets.
func (l *Log) Tail(bounds ...uint64) *Log {
	for i := range len(bounds) - 1 {
		l.Pieces = append(l.Pieces, l.Batches(bounds[i], bounds[i+1]))
	}
	return l
}

// Finish is [Replica.Unmount] for a backup whose next index is that of its last round.
func (r *Replica) Finish() {
	r.Unmount()
	r.backupState = tail.Unmounted
}

// Backup stores the volume's tail index, and each piece in a new pack. It returns the keys of the
// index and of the packs, in the order of the partitions' names and the pieces' offsets.
func (r *Replica) Backup() (index string, packs []string) {
	r.b.t.Helper()
	var partitions []tailtest.Partition
	for _, path := range slices.Sorted(maps.Keys(r.Logs)) {
		l := r.Logs[path]
		p := tail.Partition{Name: path, TopicID: l.topic, Start: l.Start, Final: l.Final}
		for _, e := range l.Epochs {
			p.Epochs = append(p.Epochs, kafka.Epoch{Epoch: int32(e[0]), Start: e[1]})
		}
		partitions = append(partitions, tailtest.Partition{Partition: p, Data: l.Pieces, From: l.TailFrom})
	}
	at, x := tailtest.Write(r.b.t, bucket.Plain(r.b), bucket.JoinKey(Prefix, r.Name), tail.Index{
		Volume: r.Owner.Volume, Cluster: Cluster, Node: strconv.Itoa(r.node), Clone: r.Owner.CloneOf != "", Written: time.Now(),
		State: r.backupState, Erasure: r.Erasure,
	}, partitions...)
	for _, p := range x.Partitions {
		for _, piece := range p.Pieces {
			packs = append(packs, at.PackKey(piece.Pack))
		}
	}
	return at.IndexKey(), packs
}
