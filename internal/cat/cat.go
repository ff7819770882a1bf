// Package cat prints the records of a topic from a store alone, for `tierfs cat`. It only lists
// and reads objects.
//
// Several partitions are read in parallel. The batches of each one pass through these steps:
//
//	stream.go        finds the first batch, verifies checksums, and falls back to other copies
//	readahead.go     fetches ranges of segments in parallel
//	partition.go     delays batches until their transactions have ended, and applies the limits
//	kafka.go         decodes Kafka's batches; iggy.go decodes Iggy's
//	output.go        encodes the records, and writes whole lines
//	pipeline.go      does that on all cores, for the formats of format.go
//
// Records are never skipped: a partition ends before the first offset that cannot be read, and its
// [Partition.Err] says why. Memory does not depend on the size of a topic, a segment or a transaction.
package cat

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

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

const (
	// DefaultMaxBatchSize is the default of [Options.MaxBatchSize].
	DefaultMaxBatchSize = 64 << 20
	// parallelPartitions is the number of partitions that are read at the same time.
	parallelPartitions = 8
)

var (
	// ErrNoTopic matches the error of [Select] if the store has no Kafka topic of that name, or none
	// in [Options.Cluster].
	ErrNoTopic = errors.New("the store has no such topic")
)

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
	// EndOffset is the offset before which each partition ends; 0 is no limit.
	EndOffset uint64
	// A partition begins with its first record whose timestamp is at or after Since, and ends before
	// the first one at or after Until. A zero time is no limit.
	Since, Until time.Time
	// Count limits the records of all partitions together; 0 is no limit.
	Count int64
	// IncludeRemoved begins each partition at the oldest record that backup.history keeps.
	IncludeRemoved bool
	// Past, unless it is nil, takes the place of TopicID and IncludeRemoved, and limits the partitions.
	Past *Past
	// Uncommitted includes the records of aborted and open transactions.
	Uncommitted bool
	// Raw prints only the values, instead of JSON.
	Raw bool
	// KeyFormat and ValueFormat apply to all records. The format [Schema] needs a Decoder.
	KeyFormat, ValueFormat Format
	Decoder                Decoder
	// MaxBatchSize limits the bytes of a Kafka batch, both as stored and decompressed. 0 selects the
	// default.
	MaxBatchSize int
}

// Report says what the store has of the topic, and what could not be printed.
type Report struct {
	// Deleted is when the topic was deleted; zero if it exists.
	Deleted time.Time
	// Predecessors has the flags that select the deleted topics of the same name that were passed over.
	Predecessors string
	// Findings concern the whole store.
	Findings []catalog.Finding
	// Partitions are ascending. Those that [Options.Count] has made unnecessary are missing.
	Partitions []Partition
	// Counted is the number of written records, if [Options.Count] is set.
	Counted int64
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
	// Undecoded are the records that were printed in base64 instead of the requested format.
	Undecoded Undecoded
}

// Undecoded counts records that could not be decoded. Offset and Reason are those of the first one.
type Undecoded struct {
	Records int64
	Offset  uint64
	Reason  error
}

func (u *Undecoded) add(offset uint64, reason error) {
	if u.Records == 0 {
		u.Offset = offset
		u.Reason = reason
	}
	u.Records++
}

// partitionError is a failure that leaves the other partitions readable.
type partitionError struct{ error }

func (e partitionError) Unwrap() error { return e.error }

func partitionErrorf(format string, args ...any) error {
	return partitionError{fmt.Errorf(format, args...)}
}

// job is the state that the partitions of one [Selection] share.
type job struct {
	Options
	catalog  *catalog.Catalog
	out      *output
	visit    Visitor // replaces the output; may be nil
	inflater *inflater
	lacks    func(context.Context, *catalog.Log) error // see [Selection.lacks]
	reading  atomic.Int32                              // the number of running read-aheads
}

// Selection is a topic that exists in the store. It can be read once.
type Selection struct {
	// Options may be changed before the read, except for those that choose the topic.
	Options Options

	catalog *catalog.Catalog
	topic   topic
	report  *Report

	stored func() (*catalog.Completeness, error) // reads the recovery points once
}

// Select finds the topic that the options choose, so that a caller can check several topics before
// it prints one. The report is never nil, and may explain an error.
func Select(ctx context.Context, c *catalog.Catalog, o Options) (*Selection, *Report, error) {
	return selectAmong(ctx, c, o, nil)
}

// Sibling is like [Select] for another topic of the same Kafka cluster, but sends no request. A
// deleted or recreated topic must be chosen by its id.
func (s *Selection) Sibling(ctx context.Context, o Options) (*Selection, *Report, error) {
	other, r, err := selectAmong(ctx, s.catalog, o, s.topic.siblings)
	if err == nil && !r.Deleted.IsZero() && o.TopicID == "" {
		return nil, r, human.Usage(fmt.Errorf("the topic %s was deleted, and may be outdated; --topic-id %[1]s=%s reads it anyway", o.Topic, other.topic.partition(0).TopicID))
	}
	if err == nil && r.Predecessors != "" { // schema ids, for example, begin again in a new topic
		return nil, r, human.Usage(fmt.Errorf("the topic %s was recreated; choose the existing one with --topic-id %[1]s=%s, or use %s", o.Topic, other.topic.partition(0).TopicID, r.Predecessors))
	}
	return other, r, err
}

// selectAmong lists the topics itself if known is nil.
func selectAmong(ctx context.Context, c *catalog.Catalog, o Options, known *topicList) (*Selection, *Report, error) {
	r := &Report{}
	if o.Past != nil {
		o.TopicID = o.Past.TopicID
	}
	t, err := (&job{Options: o, catalog: c}).findTopic(ctx, r, known)
	if err != nil {
		return nil, r, err
	}
	if o.Past != nil {
		o.Past.limit(&t)
	}
	if o.Partition != nil {
		if !slices.Contains(t.numbers, *o.Partition) {
			return nil, r, fmt.Errorf("the store has no partition %d of the topic %s, only %s", *o.Partition, o.Topic, numberRanges(t.numbers))
		}
		t.numbers = []int32{*o.Partition}
	}
	stored := sync.OnceValues(func() (*catalog.Completeness, error) {
		if t.kafka != nil && t.kafka.Concurrent > 0 {
			return c.ConcurrentCompleteness(ctx, *t.kafka, o.Until)
		}
		return c.Completeness(ctx, t.cluster, o.Until)
	})
	return &Selection{Options: o, catalog: c, topic: t, report: r, stored: stored}, r, nil
}

// Cluster returns the id of the topic's Kafka cluster, or "" if the store does not record one.
func (s *Selection) Cluster() string { return s.topic.cluster }

// Write writes the selected records to w, one per line. The records of each partition are in order.
// An error, such as one of w or an unreachable store, ends all partitions. The report is never nil,
// and then has the partitions that were begun.
func (s *Selection) Write(ctx context.Context, w io.Writer) (*Report, error) {
	count := s.Options.Count
	out := &output{w: w, left: count, limited: count > 0}
	err := s.read(ctx, &job{out: out})
	s.report.Counted = count - out.left
	return s.report, err
}

// Visit passes the records to a function instead of printing them, one partition after the other.
// The count and the formats do not apply.
func (s *Selection) Visit(ctx context.Context, visit Visitor) (*Report, error) {
	return s.report, s.read(ctx, &job{visit: visit})
}

func (s *Selection) read(ctx context.Context, j *job) (err error) {
	j.Options = s.Options
	j.MaxBatchSize = cmp.Or(j.MaxBatchSize, DefaultMaxBatchSize)
	j.catalog = s.catalog
	j.lacks = s.lacks
	j.inflater, err = newInflater(j.MaxBatchSize)
	if err != nil {
		return err
	}
	err = j.readTopic(ctx, s.topic, s.report)
	slices.SortFunc(s.report.Partitions, func(a, b Partition) int { return cmp.Compare(a.Number, b.Number) })
	if errors.Is(err, errCountReached) {
		return nil
	}
	return err
}

func (j *job) readTopic(ctx context.Context, t topic, r *Report) error {
	var mu sync.Mutex // guards r.Partitions
	add := func(p Partition) {
		mu.Lock()
		defer mu.Unlock()
		r.Partitions = append(r.Partitions, p)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelPartitions)
	if j.visit != nil {
		g.SetLimit(1)
	}
	read := j.readPartition
	if j.Past != nil {
		read = j.readPast
	}
	for i, number := range t.numbers {
		found := make(chan struct{})
		g.Go(func() error {
			p, err := read(ctx, catalog.ReadQuery{Partition: t.partition(number)}, number, found)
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
				add(Partition{Number: number, Name: t.partition(number).Name, Err: errors.New("the store has nothing of this partition")})
			}
			return err
		})
	}
	return g.Wait()
}
