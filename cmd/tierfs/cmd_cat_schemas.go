package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/cat/schemas"
	"github.com/tierfs/tierfs/internal/human"
)

// catFormats holds the flags of `tierfs cat` that say how keys and values are decoded.
type catFormats struct {
	key, value string
	topic      string // that has the schemas
	options    schemas.RegistryOptions

	registry *schemas.Registry // nil if the schemas come from the store, or are not needed
}

func (c *catFormats) addFlags(f *pflag.FlagSet) {
	f.StringVar(&c.key, "key-format", "auto", "the `FORMAT` of all keys, as for --value-format")
	f.StringVar(&c.value, "value-format", "auto", "the `FORMAT` of all values: auto, string, base64, json, or schema for Avro, Protobuf and JSON Schema in Confluent's wire format")
	f.StringVar(&c.options.URL, "schema-registry", "", "get the schemas from the registry at `URL` instead of the store; "+schemas.CredentialsVariable+" can have USER:PASSWORD")
	f.StringVar(&c.options.CAFile, "schema-registry-ca-file", "", "also trust the certificates in `FILE` for the registry")
	f.StringVar(&c.topic, "schema-topic", schemas.DefaultTopic, "the `TOPIC` in the store in which the registry keeps the schemas")
	f.StringVar(&c.options.Context, "schema-context", "", "look up all schema ids in the registry's context `NAME`; . is the default context")
	setChoices(f, "key-format", cat.FormatNames()...)
	setChoices(f, "value-format", cat.FormatNames()...)
	refuseRepeats(f, "key-format", "value-format", "schema-registry", "schema-registry-ca-file", "schema-topic", "schema-context")
}

func needsSchemas(o cat.Options) bool {
	return o.KeyFormat == cat.Schema || o.ValueFormat == cat.Schema
}

// parse checks the flags, and sets the formats of the options.
func (c *catFormats) parse(f *pflag.FlagSet, environ []string, o *cat.Options) (err error) {
	o.KeyFormat = cat.Format(slices.Index(cat.FormatNames(), c.key))
	o.ValueFormat = cat.Format(slices.Index(cat.FormatNames(), c.value))
	switch {
	case o.KeyFormat < 0:
		return fmt.Errorf("--key-format %q: use auto, string, base64, json or schema", c.key)
	case o.ValueFormat < 0:
		return fmt.Errorf("--value-format %q: use auto, string, base64, json or schema", c.value)
	case o.Raw && f.Changed("key-format"):
		return errors.New("--format raw prints no keys; omit --key-format")
	}
	for _, name := range []string{"schema-registry", "schema-registry-ca-file", "schema-topic", "schema-context"} {
		switch {
		case !f.Changed(name):
		case f.Lookup(name).Value.String() == "":
			return fmt.Errorf("--%s is empty; give a value, or omit the flag", name)
		case !needsSchemas(*o):
			return fmt.Errorf("--%s needs --value-format schema or --key-format schema", name)
		}
	}
	if f.Changed("schema-context") {
		c.options.Context = "." + strings.TrimPrefix(strings.Trim(c.options.Context, ":"), ".")
	}
	switch {
	case c.options.URL == "" && c.options.CAFile != "":
		return errors.New("--schema-registry-ca-file needs --schema-registry")
	case c.options.URL == "":
		return nil
	case f.Changed("schema-topic"):
		return errors.New("--schema-registry and --schema-topic are two sources of schemas; omit one")
	}
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, schemas.CredentialsVariable+"="); ok {
			c.options.Credentials = value
		}
	}
	c.registry, err = schemas.NewRegistry(c.options)
	return err
}

// addDecoders gives each topic its decoder. The schemas in the store are those of the topic's own
// cluster. The result is false if some of them may be missing.
func (p *program) addDecoders(ctx context.Context, r *catRequest, topics []*cat.Selection) (complete bool, err error) {
	if r.formats.registry != nil {
		for _, s := range topics {
			s.Options.Decoder = schemas.NewDecoder(r.formats.registry, s.Options.Topic)
		}
		return true, r.formats.registry.Connect(ctx)
	}
	complete = true
	byCluster := map[string]*schemas.Topic{}
	for _, s := range topics {
		if strings.Contains(s.Options.Topic, "/") {
			return false, human.Usage(errors.New("an Iggy server has no topic with schemas; name a registry with --schema-registry"))
		}
		if byCluster[s.Cluster()] == nil {
			source, result, err := p.readSchemas(ctx, r, s)
			report.CatProblems(p.stderr, result, p.warn)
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
func (p *program) readSchemas(ctx context.Context, r *catRequest, of *cat.Selection) (*schemas.Topic, *cat.Report, error) {
	source := schemas.NewTopic(r.formats.topic, r.formats.options.Context)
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
		result, err := visitSchemaTopic(ctx, r, of, true, add)
		lacksHistory = err != nil || !result.Complete()
	}
	result, err := visitSchemaTopic(ctx, r, of, false, add)
	if err == nil && lacksHistory {
		p.warn(fmt.Sprintf("the history of %s is incomplete or unreadable, so removed schemas may be missing; "+
			"`tierfs cat --include-removed` of that topic says why", r.formats.topic))
	}
	return source, result, err
}

func visitSchemaTopic(ctx context.Context, r *catRequest, of *cat.Selection, history bool, visit cat.Visitor) (*cat.Report, error) {
	name := r.formats.topic
	o := cat.Options{Topic: name, TopicID: r.ids[name], Volume: r.Volume, MaxBatchSize: r.MaxBatchSize}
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
