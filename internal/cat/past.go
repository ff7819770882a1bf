package cat

import (
	"context"
	"errors"
	"strings"

	"github.com/tierfs/tierfs/internal/catalog"
)

// Past is a Kafka topic as it was at a recovery point. As in an attached topic, a transaction that is
// open at the end of a range counts as aborted, unless the log cleaner has kept its records.
type Past struct {
	TopicID string
	Ranges  []Range // by partition number
}

// Range has the offsets from Start to before End. Losses say why it lacks records of that time.
type Range struct {
	Start, End uint64
	Losses     []string
	PointEpoch *int32 // nil unless the log is [catalog.KafkaLog.Overwritten]
}

// limit gives a topic the partitions that it had.
func (past *Past) limit(t *topic) {
	t.missing = nil // such a partition has a loss
	t.numbers = nil
	for number := range past.Ranges {
		t.numbers = append(t.numbers, int32(number))
	}
}

// readPast is readPartition for [Options.Past].
func (j *job) readPast(ctx context.Context, q catalog.ReadQuery, number int32, found chan<- struct{}) (p Partition, err error) {
	r := j.Past.Ranges[number]
	if r.Start < r.End {
		q.Past = &catalog.PastRange{Start: r.Start, End: r.End, Epoch: r.PointEpoch}
		p, err = j.readPartition(ctx, q, number, found)
	} else {
		close(found)
		p = Partition{Number: number, Name: q.Name, Stored: true, End: r.End}
	}
	if p.Err == nil && len(r.Losses) > 0 {
		p.Err = errors.New(strings.Join(r.Losses, "; "))
	}
	return p, err
}
