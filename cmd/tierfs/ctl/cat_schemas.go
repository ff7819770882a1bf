package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/cat/schemas"
	"github.com/tierfs/tierfs/internal/human"
)

// NeedsSchemas reports whether the keys or the values are decoded with schemas.
func (c *Cat) NeedsSchemas() bool { return c.KeyFormat == cat.Schema || c.ValueFormat == cat.Schema }

// ReadsSchemaTopic reports whether the run reads schemas from the store.
func (c *Cat) ReadsSchemaTopic() bool { return c.NeedsSchemas() && c.Registry == nil }

// addDecoders gives each topic its decoder. The schemas in the store are those of the topic's own
// cluster. The result is false if some of them may be missing.
func (r *catRun) addDecoders(ctx context.Context, topics []*cat.Selection) (complete bool, err error) {
	if r.Registry != nil {
		for _, s := range topics {
			s.Options.Decoder = schemas.NewDecoder(r.Registry, s.Options.Topic)
		}
		return true, r.Registry.Connect(ctx)
	}
	complete = true
	byCluster := map[string]*schemas.Topic{}
	for _, s := range topics {
		if strings.Contains(s.Options.Topic, "/") {
			return false, human.Usage(errors.New("an Iggy server has no topic with schemas; name a registry with --schema-registry"))
		}
		if byCluster[s.Cluster()] == nil {
			source, result, err := r.readSchemas(ctx, s)
			r.show.Problems(result)
			if err != nil {
				return false, err
			}
			byCluster[s.Cluster()] = source
			complete = complete && result.Complete()
		}
		s.Options.Decoder = schemas.NewDecoder(byCluster[s.Cluster()], s.Options.Topic)
	}
	return complete, nil
}

// readSchemas reads the schemas of a topic's cluster. Records from the history may need schemas that
// are only in the history too. The current log is read in any case, because the history can have a gap.
// The report is that of the current log.
func (r *catRun) readSchemas(ctx context.Context, of *cat.Selection) (*schemas.Topic, *cat.Report, error) {
	source := schemas.NewTopic(r.SchemaTopic, r.SchemaContext)
	seen := map[string]bool{}
	add := func(offset uint64, key, value []byte) {
		record := fmt.Sprintf("%d %s", offset, key) // the key tells partitions apart
		if !seen[record] {
			source.Add(key, value)
		}
		seen[record] = true
	}
	lacksHistory := false
	if r.IncludeRemoved || r.past != nil {
		result, err := r.visitSchemaTopic(ctx, of, true, add)
		lacksHistory = err != nil || !result.Complete()
	}
	result, err := r.visitSchemaTopic(ctx, of, false, add)
	if err == nil && lacksHistory {
		r.show.Warn(fmt.Sprintf("the history of %s is incomplete or unreadable, so removed schemas may be missing; "+
			"`tierfs cat --include-removed` of that topic says why", r.SchemaTopic))
	}
	return source, result, err
}

func (r *catRun) visitSchemaTopic(ctx context.Context, of *cat.Selection, history bool, visit cat.Visitor) (*cat.Report, error) {
	name := r.SchemaTopic
	o := cat.Options{Topic: name, TopicID: r.TopicIDs[name], Volume: r.Volume, MaxBatchSize: r.MaxBatchSize}
	o.IncludeRemoved = history
	s, result, err := of.Sibling(ctx, o)
	if err != nil && o.Volume != "" { // a clone has only the partitions of one broker
		o.Volume = ""
		s, result, err = of.Sibling(ctx, o)
	}
	switch {
	case errors.Is(err, cat.ErrNoTopic) && !history:
		if err := foreignFormat(ctx, of); err != nil {
			return result, fmt.Errorf("the store has no topic %s of this cluster; %w", name, err)
		}
		return result, fmt.Errorf("the store has no topic %s of this cluster, and so no schemas; enable the backup on the brokers "+
			"that have it, or name another source with --schema-topic or --schema-registry", name)
	case err != nil:
		return result, fmt.Errorf("read the schemas: %w", err)
	}
	result, err = s.Visit(ctx, visit)
	if err != nil {
		return result, fmt.Errorf("read the schemas: %w", err)
	}
	return result, nil
}

// foreignFormat returns an error if the first records of a topic seem to need another kind of registry,
// which explains why the cluster has no topic with schemas. It uses up the selection.
func foreignFormat(ctx context.Context, s *cat.Selection) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the first selected record can be far away
	defer cancel()
	s.Options.Count = 100
	s.Options.Decoder = schemas.NewDecoder(schemas.NewTopic(schemas.DefaultTopic, ""), s.Options.Topic)
	result, _ := s.Write(ctx, io.Discard) // the caller fails in any case
	for _, one := range result.Partitions {
		if format, ok := errors.AsType[schemas.ForeignFormatError](one.Undecoded.Reason); ok {
			return fmt.Errorf("in %s, %w", one.Name, format)
		}
	}
	return nil
}
