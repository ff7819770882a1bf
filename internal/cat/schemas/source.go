package schemas

import (
	"context"
	"fmt"
	"strings"
	"text/scanner"

	"github.com/tierfs/tierfs/internal/cat"
)

// DefaultContext is the name of the context that a subject without a prefix is in.
const DefaultContext = "."

// Source has the schemas of a registry. It is a [Topic] or a [Registry].
type Source interface {
	// byID returns the schemas that have or had an id; at least one. Each context has its own ids, so
	// the subject under which a producer would have registered the schema helps to choose one.
	byID(ctx context.Context, id schemaID, subject string) ([]*definition, error)
	// byVersion returns the version of a subject to which another schema refers.
	byVersion(ctx context.Context, subject string, version int, referrer *definition) (*definition, error)
}

// notFoundError means that a source has no such schema.
type notFoundError struct{ error }

// definition is a version of a subject. The registry's topic and its API have the same fields.
type definition struct {
	Subject    string      `json:"subject"`
	Version    int         `json:"version"`
	ID         uint32      `json:"id"`
	MD5        []byte      `json:"md5"`
	SchemaType string      `json:"schemaType"` // empty for Avro
	Schema     string      `json:"schema"`
	References []reference `json:"references"`
	RuleSet    struct {
		EncodingRules []struct{} `json:"encodingRules"`
	} `json:"ruleSet"`

	position int // among the definitions in the topic
}

// reference names a schema that another one needs.
type reference struct {
	Name    string `json:"name"` // of the Avro type, or the path of the Protobuf import
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// splitSubject splits a subject of the form ":.context:name".
func splitSubject(subject string) (contextName, name string) {
	if !strings.HasPrefix(subject, ":.") {
		return DefaultContext, subject
	}
	contextName, name, _ = strings.Cut(subject[1:], ":")
	return contextName, name
}

func joinSubject(contextName, name string) string {
	if contextName == DefaultContext {
		return name
	}
	return ":" + contextName + ":" + name
}

// imported is a referenced schema.
type imported struct{ name, text string }

// resolve returns the schemas that a schema needs, each after those that it needs itself. As in
// Confluent's registry, the first reference of a name counts, and a subject in the default context
// stands for the one in the referrer's context.
func resolve(ctx context.Context, source Source, root *definition) (all []imported, err error) {
	seen := map[string]bool{}
	size := 0
	var visit func(*definition) error
	visit = func(def *definition) error {
		size += len(def.Schema)
		if size > maxSchemaSize || len(seen) > maxReferences {
			return fmt.Errorf("it has more than %d references, or more than %d MiB with them", maxReferences, maxSchemaSize>>20)
		}
		if nestedTooDeep(def.Schema) {
			return fmt.Errorf("it is nested more than %d levels deep", cat.MaxDepth)
		}
		for _, ref := range def.References {
			if seen[ref.Name] {
				continue
			}
			seen[ref.Name] = true
			contextName, name := splitSubject(ref.Subject)
			if contextName == DefaultContext {
				contextName, _ = splitSubject(def.Subject)
			}
			subject := joinSubject(contextName, name)
			target, err := source.byVersion(ctx, subject, ref.Version, def)
			if err != nil {
				return fmt.Errorf("its reference to version %d of the subject %.200q: %w", ref.Version, subject, err)
			}
			if err := visit(target); err != nil {
				return err
			}
			all = append(all, imported{ref.Name, target.Schema})
		}
		return nil
	}
	err = visit(root)
	return all, err
}

// nestedTooDeep counts the brackets of JSON or Protobuf, whose strings and comments are like Go's.
func nestedTooDeep(text string) bool {
	s := new(scanner.Scanner).Init(strings.NewReader(text))
	s.Error = func(*scanner.Scanner, string) {} // the parser reports what is invalid
	depth := 0
	for token := s.Scan(); token != scanner.EOF && depth <= cat.MaxDepth; token = s.Scan() {
		switch token {
		case '{', '[', '<':
			depth++
		case '}', ']', '>':
			depth = max(0, depth-1)
		}
	}
	return depth > cat.MaxDepth
}
