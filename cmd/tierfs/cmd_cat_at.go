package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach"
)

func (r *catRequest) parseAt(f *pflag.FlagSet) (err error) {
	isIggy := func(topic string) bool { return strings.Contains(topic, "/") }
	switch {
	case !f.Changed("at"):
		return nil
	case f.Changed("until"):
		return errors.New("--at and --until both end the logs; use one of them")
	case r.Volume != "" || slices.ContainsFunc(r.topics, isIggy):
		return errors.New("--at needs the recovery points of a Kafka cluster, so it applies neither to Iggy nor to --volume")
	}
	r.at, err = parseAt(r.atText)
	return err
}

// returnToPoint gives the request the topics and the ranges that `attach --at` would choose. The
// result is false if attach would call its plan incomplete.
func (p *program) returnToPoint(ctx context.Context, c *catalog.Catalog, r *catRequest) (complete bool, err error) {
	past, err := attach.LogsAt(ctx, c, attach.Selection{
		Cluster: r.Cluster, Topics: r.topics, TopicIDs: r.ids, At: r.at, AtText: r.atText, IncludeRemoved: r.IncludeRemoved,
	})
	if err != nil {
		return false, err
	}
	r.Cluster = past.Cluster
	r.past = map[string]*cat.Past{}
	for name, t := range past.Topics {
		r.past[name] = ctl.PastOf(t)
	}
	fmt.Fprintf(p.stderr, "the logs are those of the recovery point of %s\n", report.SavedAt(past.At))
	for _, text := range slices.Concat(past.Incomplete, past.Notes) {
		p.warn(text)
	}
	return len(past.Incomplete) == 0, nil
}
