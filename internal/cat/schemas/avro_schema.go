package schemas

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"
)

// avroDecimal replaces the logical type "decimal".
const avroDecimal = "tierfs-decimal"

// avroType is a compiled Avro type. A recursive type refers to itself.
type avroType struct {
	kind    string // such as "long", "record" or "union"
	logical string // empty if there is none
	label   string // the full name, or else the kind, as a JSON string
	size    int    // of a fixed
	scale   int64  // of a decimal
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
	var fields []any
	defined := map[string]string{}
	for i, one := range append(imports, imported{text: text}) {
		var tree any
		if err := json.Unmarshal([]byte(one.text), &tree); err != nil {
			return nil, err
		}
		relax(tree)
		fields = append(fields, map[string]any{"name": fmt.Sprint("schema", i), "type": replaceRepeats(tree, "", defined)})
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

// relax removes the attributes that do not affect the encoding, and hides decimals from the parser.
// Registries have many schemas that it would refuse, above all for the defaults of unions, and for the
// scales that Kafka Connect writes.
func relax(tree any) {
	switch node := tree.(type) {
	case []any:
		for _, child := range node {
			relax(child)
		}
	case map[string]any:
		for _, name := range []string{"default", "aliases", "order", "doc"} {
			delete(node, name)
		}
		if node["logicalType"] == "decimal" {
			node["logicalType"] = avroDecimal
		}
		for _, child := range node {
			relax(child)
		}
	}
}

// replaceRepeats replaces each repetition of a named type's definition with the name. defined has
// the JSON of the definitions so far, by full name.
func replaceRepeats(tree any, namespace string, defined map[string]string) any {
	switch node := tree.(type) {
	case []any:
		for i := range node {
			node[i] = replaceRepeats(node[i], namespace, defined)
		}
	case map[string]any:
		name, ok := node["name"].(string)
		if ok && slices.Contains([]any{"record", "error", "enum", "fixed"}, node["type"]) {
			own, explicit := node["namespace"].(string)
			if !explicit {
				own = namespace
			}
			name = fullName(name, own)
			text, _ := json.Marshal([]any{node["type"], node["fields"], node["symbols"], node["size"], node["logicalType"], node["scale"]})
			if defined[name] == string(text) && fullName(name, namespace) == name {
				return name
			}
			defined[name] = string(text)
			namespace = namespaceOf(name)
		}
		for _, key := range []string{"type", "fields", "items", "values"} {
			if node[key] != nil {
				node[key] = replaceRepeats(node[key], namespace, defined)
			}
		}
	}
	return tree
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
	t := &avroType{kind: node.Type, logical: node.LogicalType, label: quote(node.Type), size: node.Size}
	scale, isInteger := node.Props["scale"].(int64)
	t.scale = scale
	if t.logical == avroDecimal && !isInteger && node.Props["scale"] != nil {
		t.logical = ""
	}
	// A named type can be called "map" or "record", so the attributes tell a definition from a use.
	switch kind, named := node.Type, node.Name != ""; {
	case slices.Contains([]string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}, kind):
	case kind == "array" && node.Items != nil:
		t.children = []*avroType{c.compile(node.Items, namespace)}
	case kind == "map" && node.Values != nil:
		t.children = []*avroType{c.compile(node.Values, namespace)}
	case kind == "union" && node.Branches != nil:
		others := 0
		for i := range node.Branches {
			t.children = append(t.children, c.compile(&node.Branches[i], namespace))
			if node.Branches[i].Type != "null" {
				others++
			}
		}
		t.tagged = others > 1
	case kind == "record" && named, kind == "error" && named:
		t.kind = "record"
		namespace = c.define(t, node)
		for i := range node.Fields {
			t.names = append(t.names, quote(node.Fields[i].Name))
			t.children = append(t.children, c.compile(&node.Fields[i].Type, namespace))
		}
	case kind == "enum" && named:
		c.define(t, node)
		for _, symbol := range node.Symbols {
			t.names = append(t.names, quote(symbol))
		}
	case kind == "fixed" && named:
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
	return namespaceOf(name)
}

func namespaceOf(name string) string { return name[:max(0, strings.LastIndexByte(name, '.'))] }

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
