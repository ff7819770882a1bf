package schemas

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/tierfs/tierfs/internal/archive/records"
)

// avroType is a compiled Avro type. A recursive type refers to itself.
type avroType struct {
	kind    string // such as "long", "record" or "union"
	logical string // empty if there is none
	label   string // the full name, or else the kind, as a JSON string
	size    int    // of a fixed
	scale   int    // of a decimal
	// children are the fields of a record, the branches of a union, or the element of an array or a
	// map. names are the JSON strings of a record's fields, or of an enum's symbols.
	children []*avroType
	names    []string
	// tagged is set for a union with several branches besides null.
	tagged bool
}

// compileAvro parses a schema and its imports as the fields of one record, so that they share their
// named types.
func compileAvro(text string, imports []imported) (codec, error) {
	var texts []string
	for _, one := range imports {
		if !slices.Contains(texts, one.text) {
			texts = append(texts, one.text)
		}
	}
	var fields []any
	for i, one := range append(texts, text) {
		compact, err := records.AppendJSON(nil, []byte(one))
		var tree any
		if err == nil {
			err = json.Unmarshal(compact, &tree)
		}
		if err != nil {
			return nil, err
		}
		dropReaderAttributes(tree)
		fields = append(fields, map[string]any{"name": fmt.Sprint("schema", i), "type": tree})
	}
	combined, err := json.Marshal(map[string]any{"type": "record", "name": "tierfs-schemas", "fields": fields})
	if err != nil {
		return nil, err
	}
	// The registries have accepted names that the specification forbids.
	parsed, err := avro.Parse(string(combined), avro.WithLaxNames(nil))
	if err != nil {
		return nil, err
	}
	c := avroCompiler{named: map[string]*avroType{}}
	all := c.compile(parsed.Root(), "")
	if err := c.link(); err != nil {
		return nil, err
	}
	return all.children[len(fields)-1].decode, nil
}

// dropReaderAttributes removes what does not affect the encoding. Registries have many schemas in
// which those attributes are invalid, above all the defaults of unions.
func dropReaderAttributes(tree any) {
	switch node := tree.(type) {
	case []any:
		for _, child := range node {
			dropReaderAttributes(child)
		}
	case map[string]any:
		for _, name := range []string{"default", "aliases", "order", "doc"} {
			delete(node, name)
		}
		for _, child := range node {
			dropReaderAttributes(child)
		}
	}
}

// avroCompiler converts a parsed schema.
type avroCompiler struct {
	named map[string]*avroType // by full name
	uses  []avroUse
}

// avroUse is a placeholder for a named type.
type avroUse struct {
	placeholder     *avroType
	name, namespace string
}

func (c *avroCompiler) compile(node *avro.SchemaNode, namespace string) *avroType {
	t := &avroType{kind: node.Type, logical: node.LogicalType, label: quote(node.Type), size: node.Size, scale: node.Scale}
	switch node.Type {
	case "null", "boolean", "int", "long", "float", "double", "bytes", "string":
	case "array":
		t.children = []*avroType{c.compile(node.Items, namespace)}
	case "map":
		t.children = []*avroType{c.compile(node.Values, namespace)}
	case "union":
		others := 0
		for i := range node.Branches {
			t.children = append(t.children, c.compile(&node.Branches[i], namespace))
			if node.Branches[i].Type != "null" {
				others++
			}
		}
		t.tagged = others > 1
	case "record", "error":
		t.kind = "record"
		namespace = c.define(t, node)
		for i := range node.Fields {
			t.names = append(t.names, quote(node.Fields[i].Name))
			t.children = append(t.children, c.compile(&node.Fields[i].Type, namespace))
		}
	case "enum":
		c.define(t, node)
		for _, symbol := range node.Symbols {
			t.names = append(t.names, quote(symbol))
		}
	case "fixed":
		c.define(t, node)
	default:
		c.uses = append(c.uses, avroUse{t, node.Type, namespace})
	}
	return t
}

// define registers a named type, and returns its namespace.
func (c *avroCompiler) define(t *avroType, node *avro.SchemaNode) (namespace string) {
	name := fullName(node.Name, node.Namespace)
	c.named[name] = t
	t.label = quote(name)
	return name[:max(0, strings.LastIndexByte(name, '.'))]
}

func fullName(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

// link replaces each placeholder with its type.
func (c *avroCompiler) link() error {
	for _, use := range c.uses {
		target := c.named[fullName(use.name, use.namespace)]
		if target == nil {
			target = c.named[use.name]
		}
		if target == nil {
			return errors.New("it does not define the type " + use.name)
		}
		*use.placeholder = *target
	}
	return nil
}
