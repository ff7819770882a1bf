package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/cat/schemas"
)

// catFormats holds the flags of `tierfs cat` that say how keys and values are decoded.
type catFormats struct {
	key, value string
	topic      string // that has the schemas
	options    schemas.RegistryOptions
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

// parse checks the flags, and sets the formats and the source of the schemas.
func (c *catFormats) parse(f *pflag.FlagSet, environ []string, o *ctl.Cat) (err error) {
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
		case !o.NeedsSchemas():
			return fmt.Errorf("--%s needs --value-format schema or --key-format schema", name)
		}
	}
	if f.Changed("schema-context") {
		c.options.Context = "." + strings.TrimPrefix(strings.Trim(c.options.Context, ":"), ".")
	}
	o.SchemaTopic, o.SchemaContext = c.topic, c.options.Context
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
	o.Registry, err = schemas.NewRegistry(c.options)
	return err
}
