package ledger

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Progress is what one member of a consumer group did, by partition.
type Progress struct {
	First     map[int32]int64 // the offset of the first record that the member received
	Committed map[int32]int64
}

// Consume joins a consumer group, reads n records of each of the topic's partitions, commits the
// offsets after them with their leader epochs, and leaves. A new group begins at the log start.
func Consume(ctx context.Context, t Target, partitions int32, group string, n int) (Progress, error) {
	p := Progress{First: map[int32]int64{}, Committed: map[int32]int64{}}
	client, err := t.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(t.Topic), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return p, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout())
	defer cancel()
	read, last := map[int32]int{}, map[int32]*kgo.Record{}
	for len(last) < int(partitions) {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return p, fmt.Errorf("group %s has read %v of %s: %w", group, read, t.Topic, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			read[r.Partition]++
			if read[r.Partition] == 1 {
				p.First[r.Partition] = r.Offset
			}
			if read[r.Partition] == n {
				last[r.Partition] = r
				p.Committed[r.Partition] = r.Offset + 1
			}
		})
	}
	return p, client.CommitRecords(ctx, slices.Collect(maps.Values(last))...)
}
