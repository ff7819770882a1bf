package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/archive/records"
	"github.com/tierfs/tierfs/internal/archive/schemas"
	"github.com/tierfs/tierfs/internal/base/exitcode"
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
	setChoices(f, "key-format", records.FormatNames()...)
	setChoices(f, "value-format", records.FormatNames()...)
	refuseRepeats(f, "key-format", "value-format", "schema-registry", "schema-registry-ca-file", "schema-topic", "schema-context")
}

func needsSchemas(o records.Options) bool {
	return o.KeyFormat == records.Schema || o.ValueFormat == records.Schema
}

// parse checks the flags, and sets the formats of the options.
func (c *catFormats) parse(f *pflag.FlagSet, environ []string, o *records.Options) (err error) {
	o.KeyFormat = records.Format(slices.Index(records.FormatNames(), c.key))
	o.ValueFormat = records.Format(slices.Index(records.FormatNames(), c.value))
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
func (p *program) addDecoders(ctx context.Context, r *catRequest, topics []*records.Selection) (complete bool, err error) {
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
			return false, exitcode.Usage(errors.New("an Iggy server has no topic with schemas; name a registry with --schema-registry"))
		}
		if byCluster[s.Cluster()] == nil {
			source, report, err := readSchemaTopic(ctx, r, s)
			p.printCatProblems(report)
			if err != nil {
				return false, err
			}
			byCluster[s.Cluster()] = source
			complete = complete && report.Complete()
		}
		s.Options.Decoder = schemas.NewDecoder(byCluster[s.Cluster()], s.Options.Topic)
	}
	return complete, nil
}

func readSchemaTopic(ctx context.Context, r *catRequest, of *records.Selection) (*schemas.Topic, *records.Report, error) {
	name := r.formats.topic
	o := records.Options{Topic: name, TopicID: r.ids[name], Volume: r.Volume, MaxBatchSize: r.MaxBatchSize}
	s, report, err := of.Sibling(ctx, o)
	if err != nil && o.Volume != "" { // a clone has only the partitions of one broker
		o.Volume = ""
		s, report, err = of.Sibling(ctx, o)
	}
	switch {
	case errors.Is(err, records.ErrNoTopic):
		return nil, report, fmt.Errorf("the store has no topic %s of this cluster, and so no schemas; enable the backup on the brokers "+
			"that have it, or name another source with --schema-topic or --schema-registry", name)
	case err != nil:
		return nil, report, fmt.Errorf("read the schemas: %w", err)
	}
	source := schemas.NewTopic(name, r.formats.options.Context)
	report, err = s.Visit(ctx, source.Add)
	if err != nil {
		return nil, report, fmt.Errorf("read the schemas: %w", err)
	}
	return source, report, nil
}
