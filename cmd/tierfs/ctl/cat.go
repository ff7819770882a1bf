package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/cat/schemas"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/attach"
)

// Cat is one run of `tierfs cat`.
type Cat struct {
	// Options need only the operator's choices. [Cat.Run] adds the store, and each of the topics.
	cat.Options
	Topics   []string
	TopicIDs map[string]string // by topic; may be nil
	// AtText is the value of --at, or "". At is zero for the newest recovery point.
	AtText string
	At     time.Time
	// Registry has the schemas. If it is nil, they come from SchemaTopic in the store.
	Registry                   *schemas.Registry
	SchemaTopic, SchemaContext string
}

// CatMessages receives everything that a [Cat] has to say besides the records.
type CatMessages interface {
	Warn(text string)
	// Point names the recovery point that --at has selected.
	Point(at time.Time)
	// Waiting has the number of partitions whose backup has yet to reach --until.
	Waiting(partitions int)
	// Ends is called for a topic that was read without --at.
	Ends(topic string, r *cat.Report)
	Problems(r *cat.Report)
}

// catRun is the state of [Cat.Run].
type catRun struct {
	Cat
	show CatMessages
	past map[string]*cat.Past // by topic; nil without --at
}

// Run prints the topics from the store of the settings. The command exits with 0 only if the output
// is complete and the error is nil. A reader that closes the output early causes no error.
func (c Cat) Run(ctx context.Context, conf *config.Config, out io.Writer, show CatMessages) (complete bool, err error) {
	err = storeconn.With(ctx, conf, storeconn.ReadOnly, func(s *bucket.Bucket, location string) (err error) {
		r := &catRun{Cat: c, show: show}
		r.Options.Options = catalog.Options{Store: s, Prefix: conf.Store.Prefix, SharePrefix: settings.SharePrefix(conf)}
		complete, err = r.printTopics(ctx, out)
		switch {
		case err == nil, errors.Is(err, unix.EPIPE):
			return nil
		case errors.Is(err, catalog.ErrNoVolumes):
			return catalog.NoVolumesError(location, r.Prefix)
		case errors.Is(err, cat.ErrSchemasUnavailable):
			return err
		}
		return fmt.Errorf("%s: %w", location, err)
	})
	return complete, err
}

// printTopics finds all topics and their schemas before it prints a record.
func (r *catRun) printTopics(ctx context.Context, out io.Writer) (complete bool, err error) {
	topics, complete, err := r.awaitTopics(ctx)
	if err != nil {
		return false, err
	}
	if r.NeedsSchemas() {
		allSchemas, err := r.addDecoders(ctx, topics)
		if err != nil {
			return false, err
		}
		complete = complete && allSchemas
	}
	left := r.Count
	for _, s := range topics {
		s.Options.Count = left
		result, err := s.Write(ctx, out)
		if err == nil && r.past == nil {
			r.show.Ends(s.Options.Topic, result)
		}
		r.show.Problems(result)
		complete = complete && result.Complete()
		left -= result.Counted
		reachedCount := r.Count > 0 && left == 0
		if err != nil || reachedCount {
			return complete, err
		}
	}
	return complete, nil
}

// backupPoll is the time between two checks whether the backup has reached --until.
const backupPoll = 3 * time.Second

// awaitTopics is selectTopics, but waits for the backup of the records before --until.
func (r *catRun) awaitTopics(ctx context.Context) (topics []*cat.Selection, complete bool, err error) {
	for reported := 0; ; {
		topics, complete, err = r.selectTopics(ctx)
		if err != nil {
			return nil, false, err
		}

		pending := 0
		for _, s := range topics {
			n, err := s.Pending(ctx)
			if err != nil {
				return nil, false, err
			}
			pending += n
		}
		if pending == 0 {
			return topics, complete, nil
		}

		if pending != reported {
			r.show.Waiting(pending)
			reported = pending
		}
		if !clock.Sleep(ctx, backupPoll) {
			return nil, false, ctx.Err()
		}
	}
}

// selectTopics finds all topics in the store as it is now. complete is the result of
// [catRun.returnToPoint].
func (r *catRun) selectTopics(ctx context.Context) (topics []*cat.Selection, complete bool, err error) {
	names := slices.Clone(r.Topics)
	if r.ReadsSchemaTopic() {
		names = append(names, r.SchemaTopic)
	}
	r.Scope = catalog.OfTopics(names)
	c, err := catalog.Open(ctx, r.Options.Options)
	if err != nil {
		return nil, false, err
	}
	complete = true
	if r.AtText != "" {
		complete, err = r.returnToPoint(ctx, c)
		if err != nil {
			return nil, false, err
		}
	}
	for _, name := range r.Topics {
		o := r.Options
		o.Topic = name
		o.TopicID = r.TopicIDs[name]
		o.Past = r.past[name]
		s, result, err := cat.Select(ctx, c, o)
		if err != nil {
			r.show.Problems(result)
			return nil, false, err
		}
		topics = append(topics, s)
	}
	return topics, complete, nil
}

// returnToPoint gives the run the topics and the ranges that `attach --at` would choose. The
// result is false if attach would call its plan incomplete.
func (r *catRun) returnToPoint(ctx context.Context, c *catalog.Catalog) (complete bool, err error) {
	past, err := attach.LogsAt(ctx, c, attach.Selection{
		Cluster: r.Cluster, Topics: r.Topics, TopicIDs: r.TopicIDs, At: r.At, AtText: r.AtText, IncludeRemoved: r.IncludeRemoved,
	})
	if err != nil {
		return false, err
	}
	r.Cluster = past.Cluster
	r.past = map[string]*cat.Past{}
	for name, t := range past.Topics {
		r.past[name] = pastOf(t)
	}
	r.show.Point(past.At)
	for _, text := range slices.Concat(past.Incomplete, past.Notes) {
		r.show.Warn(text)
	}
	return len(past.Incomplete) == 0, nil
}

// pastOf returns the ranges that `tierfs cat --at` prints of a topic.
func pastOf(t attach.PastTopic) *cat.Past {
	past := &cat.Past{TopicID: t.ID}
	for _, l := range t.Logs {
		past.Ranges = append(past.Ranges, cat.Range{Start: l.Start, End: l.End, Losses: l.Losses, PointEpoch: l.PointEpoch})
	}
	return past
}
