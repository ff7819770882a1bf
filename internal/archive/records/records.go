// Package records prints the records of a topic from a store alone, for `tierfs cat`. It only lists
// and reads objects.
//
// Several partitions are read in parallel. The batches of each one pass through these steps:
//
//	stream.go        finds the first batch, verifies checksums, and falls back to other copies
//	readahead.go     fetches ranges of segments in parallel
//	partition.go     delays batches until their transactions have ended, and applies the limits
//	kafka.go         decodes Kafka's batches; iggy.go decodes Iggy's
//	output.go        encodes the records, and writes whole lines
//
// Records are never skipped: a partition ends before the first offset that cannot be read, and its
// [Partition.Err] says why. Memory does not depend on the size of a topic, a segment or a transaction.
package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/archive/catalog"
)

const (
	// DefaultMaxBatchSize is the default of [Options.MaxBatchSize].
	DefaultMaxBatchSize = 64 << 20
	// parallelPartitions is the number of partitions that are read at the same time.
	parallelPartitions = 8
)

// ErrNoVolumes means that the store has no volume under the prefix.
var ErrNoVolumes = errors.New("the store has no volume")

// Options select the records and their format.
type Options struct {
	catalog.Options
	// Topic is the name of a Kafka topic, or "STREAM/TOPIC" with Iggy's numeric ids.
	Topic string
	// Cluster and TopicID choose among Kafka topics of the same name. Volume chooses a clone, or an
	// Iggy server. All three may be empty.
	Cluster, TopicID, Volume string
	// Partition is nil for all partitions, and Offset is nil for the log start offset.
	Partition *int32
	Offset    *uint64
	// A partition begins with its first record whose timestamp is at or after Since, and ends before
	// the first one at or after Until. A zero time is no limit.
	Since, Until time.Time
	// Count limits the records of all partitions together; 0 is no limit.
	Count int64
	// Uncommitted includes the records of aborted and open transactions.
	Uncommitted bool
	// Raw prints only the values, instead of JSON.
	Raw bool
	// MaxBatchSize limits the bytes of a Kafka batch, both as stored and decompressed. 0 selects the
	// default.
	MaxBatchSize int
}

// Report says what the store has of the topic, and what could not be printed.
type Report struct {
	// Deleted is when the topic was deleted; zero if it exists.
	Deleted time.Time
	// Findings concern the whole store.
	Findings []catalog.Finding
	// Partitions are ascending. Those that [Options.Count] has made unnecessary are missing.
	Partitions []Partition
}

// Partition is the result of reading one partition.
type Partition struct {
	Number int32
	Name   string
	// End is the offset after the last record in the store. Watermark is the highest high watermark
	// that a replica has recorded, which may be beyond End. Stored is false if both are unknown.
	End, Watermark uint64
	Stored         bool
	// Open is the first offset of a transaction that has no marker in the store, if the output
	// stopped there.
	Open *uint64
	// Findings did not stop the output.
	Findings []catalog.Finding
	// Err is why the output lacks records that were asked for.
	Err error
}

// partitionError is a failure that leaves the other partitions readable.
type partitionError struct{ error }

func (e partitionError) Unwrap() error { return e.error }

func partitionErrorf(format string, args ...any) error {
	return partitionError{fmt.Errorf(format, args...)}
}

// job is the state that the partitions of one call of [Write] share.
type job struct {
	Options
	catalog  *catalog.Catalog
	out      *output
	inflater *inflater
	reading  atomic.Int32 // the number of running read-aheads
}

// Write writes the selected records to w, one per line. The records of each partition are in order.
// An error, such as one of w or an unreachable store, ends all partitions. The report is never nil,
// and then has the partitions that were begun.
func Write(ctx context.Context, w io.Writer, o Options) (*Report, error) {
	o.MaxBatchSize = cmp.Or(o.MaxBatchSize, DefaultMaxBatchSize)
	r := &Report{}
	j := &job{Options: o, out: &output{w: w, left: o.Count, limited: o.Count > 0}}
	var err error
	j.inflater, err = newInflater(o.MaxBatchSize)
	if err != nil {
		return r, err
	}
	j.catalog, err = catalog.Open(ctx, o.Options)
	if err != nil {
		return r, err
	}
	t, err := j.findTopic(ctx, r)
	if err != nil {
		return r, err
	}
	err = j.readTopic(ctx, t, r)
	slices.SortFunc(r.Partitions, func(a, b Partition) int { return cmp.Compare(a.Number, b.Number) })
	if errors.Is(err, errCountReached) {
		err = nil
	}
	return r, err
}

func (j *job) readTopic(ctx context.Context, t topic, r *Report) error {
	numbers := t.numbers
	if j.Partition != nil {
		if !slices.Contains(numbers, *j.Partition) {
			return fmt.Errorf("the store has no partition %d of the topic %s, only %s", *j.Partition, j.Topic, numberRanges(numbers))
		}
		numbers = []int32{*j.Partition}
	}
	var mu sync.Mutex // guards r.Partitions
	add := func(p Partition) {
		mu.Lock()
		defer mu.Unlock()
		r.Partitions = append(r.Partitions, p)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelPartitions)
	for i, number := range numbers {
		found := make(chan struct{})
		g.Go(func() error {
			p, err := j.readPartition(ctx, t.query(number), number, found)
			if p.Stored {
				add(p)
			}
			return err
		})
		if i == 0 { // the first record comes sooner if one partition has the CPU for its manifests
			<-found
		}
	}
	if j.Partition == nil && t.missing != nil {
		g.Go(func() error {
			missing, err := t.missing(ctx)
			for _, number := range missing {
				add(Partition{Number: number, Name: t.query(number).Name, Err: errors.New("the store has nothing of this partition")})
			}
			return err
		})
	}
	return g.Wait()
}
