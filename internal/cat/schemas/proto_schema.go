package schemas

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protoSchema is a compiled Protobuf file with its imports.
type protoSchema struct {
	root     *protoMessage // stands for the file
	messages map[protoreflect.FullName]*protoMessage
}

// protoMessage is a compiled message type.
type protoMessage struct {
	name   protoreflect.FullName
	fields []protoField // in the order of their declaration
	index  map[protoreflect.FieldNumber]int
	oneofs int
	style  protoStyle
	isMap  bool // set for the entry of a map
	decode codec

	nested  []*protoMessage // without the entry types of maps
	entries int             // the number of those
}

// protoField is a compiled field.
type protoField struct {
	protoType
	name     string // as a JSON string
	number   protoreflect.FieldNumber
	repeated bool
	nullable bool // it is null if it is not set
	oneof    int  // the index of its oneof, or -1
}

// protoType is the type of a field.
type protoType struct {
	kind    protoreflect.Kind // MessageKind also for a group
	message *protoMessage
	enum    map[int32]string // the JSON of each value
	numbers map[string]int32 // of an enum's names
	unset   wireValue        // the value that a producer omits, unless the field is nullable
}

// protoFile is a file that is being linked.
type protoFile struct {
	*descriptorpb.FileDescriptorProto
	root     protoMessage
	exported map[*protoFile]bool // the file itself, and what it imports publicly
	visible  map[*protoFile]bool // the files whose types it can use
}

// protoLinker compiles a file and its imports. It checks only what the decoder relies on, because
// Confluent's libraries accept much that protodesc refuses, such as two enums with the same value names.
type protoLinker struct {
	texts  map[string]string     // by import path
	files  map[string]*protoFile // by import path
	types  map[protoreflect.FullName]protoType
	owners map[protoreflect.FullName]*protoFile // of the types
	schema *protoSchema
}

func compileProto(text string, imports []imported) (codec, error) {
	const path = "(schema)"
	s := &protoSchema{messages: map[protoreflect.FullName]*protoMessage{}}
	l := protoLinker{
		texts: confluentFiles(), files: map[string]*protoFile{}, schema: s,
		types: map[protoreflect.FullName]protoType{}, owners: map[protoreflect.FullName]*protoFile{},
	}
	for _, one := range imports {
		l.texts[one.name] = one.text
	}
	l.texts[path] = text
	if err := l.load(path); err != nil {
		return nil, err
	}
	file := l.files[path]
	// The message indexes of a file that only exports another one refer to that one.
	if len(file.MessageType) == 0 && len(file.Dependency) == 1 && len(file.PublicDependency) == 1 {
		file = l.files[file.Dependency[0]]
	}
	s.root = new(file.root)
	return s.decode, nil
}

// load compiles a file after its imports. It skips an import that it does not have, which is harmless
// if that only defines options.
func (l *protoLinker) load(path string) (err error) {
	if l.files[path] != nil {
		return nil
	}
	file := &protoFile{}
	l.files[path] = file
	file.FileDescriptorProto, err = l.find(path)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if file.FileDescriptorProto == nil {
		return nil
	}
	file.exported = map[*protoFile]bool{file: true}
	file.visible = map[*protoFile]bool{file: true}
	for i, dependency := range file.Dependency {
		if err := l.load(dependency); err != nil {
			return err
		}
		maps.Copy(file.visible, l.files[dependency].exported)
		if slices.Contains(file.PublicDependency, int32(i)) {
			maps.Copy(file.exported, l.files[dependency].exported)
		}
	}
	file.root.name = protoreflect.FullName(file.GetPackage())
	content := &descriptorpb.DescriptorProto{NestedType: file.MessageType, EnumType: file.EnumType}
	if err := l.addTypes(file, &file.root, content); err != nil {
		return err
	}
	return l.addFields(file, &file.root, content)
}

// find returns nil for an unknown file. The well-known types of Protobuf cannot be replaced, because
// the decoder relies on their fields.
func (l *protoLinker) find(path string) (*descriptorpb.FileDescriptorProto, error) {
	text, referenced := l.texts[path]
	builtin, err := protoregistry.GlobalFiles.FindFileByPath(path)
	switch {
	case err == nil && strings.HasPrefix(path, "google/") && (!referenced || builtin.Package() == wellKnownPackage):
		return protodesc.ToFileDescriptorProto(builtin), nil
	case referenced:
		return parseProto(text)
	}
	return nil, nil
}

// addTypes defines all types that are nested in a message.
func (l *protoLinker) addTypes(file *protoFile, parent *protoMessage, d *descriptorpb.DescriptorProto) error {
	for _, enum := range d.EnumType {
		name := parent.name.Append(protoreflect.Name(enum.GetName()))
		if err := l.define(file, name, enumType(name, enum.Value)); err != nil {
			return err
		}
	}
	for _, nested := range d.NestedType {
		name := parent.name.Append(protoreflect.Name(nested.GetName()))
		m := &protoMessage{name: name, oneofs: len(nested.OneofDecl), isMap: nested.Options.GetMapEntry()}
		m.decode = l.schema.codec(m)
		l.schema.messages[name] = m
		if m.isMap {
			parent.entries++
		} else {
			parent.nested = append(parent.nested, m)
		}
		if err := l.define(file, name, protoType{kind: protoreflect.MessageKind, message: m}); err != nil {
			return err
		}
		if err := l.addTypes(file, m, nested); err != nil {
			return err
		}
	}
	return nil
}

func (l *protoLinker) define(file *protoFile, name protoreflect.FullName, t protoType) error {
	switch {
	case l.owners[name] != nil:
		return fmt.Errorf("%s is defined twice", name)
	case len(name) > maxNameSize || quote(string(name)) != `"`+string(name)+`"`: // it is printed unescaped
		return fmt.Errorf("a type's name has special characters, or more than %d bytes: %q", maxNameSize, name)
	}
	l.types[name] = t
	l.owners[name] = file
	return nil
}

func enumType(name protoreflect.FullName, values []*descriptorpb.EnumValueDescriptorProto) protoType {
	t := protoType{kind: protoreflect.EnumKind, enum: map[int32]string{}, numbers: map[string]int32{}}
	var first int32
	for _, value := range slices.Backward(values) { // the first of several aliases counts
		first = value.GetNumber()
		t.enum[first] = quote(value.GetName())
		t.numbers[value.GetName()] = first
	}
	// The default is the first value, unless normalization has sorted a negative one before zero.
	if first > 0 || t.enum[0] == "" {
		t.unset.number = uint64(first)
	}
	if name == wellKnownPackage+".NullValue" {
		t.enum[0] = "null"
	}
	return t
}

// addFields completes a message and those that are nested in it.
func (l *protoLinker) addFields(file *protoFile, m *protoMessage, d *descriptorpb.DescriptorProto) error {
	m.index = map[protoreflect.FieldNumber]int{}
	for i, field := range d.Field {
		f, err := l.field(file, m, field)
		if err != nil {
			return fmt.Errorf("%w of %s.%s", err, m.name, field.GetName())
		}
		m.index[f.number] = i
		m.fields = append(m.fields, f)
	}
	if m.isMap && !m.hasKeyAndValue() {
		return fmt.Errorf("%s is not a valid entry of a map", m.name)
	}
	m.style = styleOf(m)
	for _, nested := range d.NestedType {
		name := m.name.Append(protoreflect.Name(nested.GetName()))
		if err := l.addFields(file, l.schema.messages[name], nested); err != nil {
			return err
		}
	}
	return nil
}

func (m *protoMessage) hasKeyAndValue() bool {
	return len(m.fields) == 2 && m.fields[0].number == 1 && m.fields[0].message == nil && !m.fields[0].repeated
}

// field compiles a field. The caller appends the field's name to an error.
func (l *protoLinker) field(file *protoFile, m *protoMessage, d *descriptorpb.FieldDescriptorProto) (protoField, error) {
	f := protoField{name: quote(d.GetName()), number: protoreflect.FieldNumber(d.GetNumber()), oneof: -1}
	typeName := d.GetTypeName()
	if typeName == "" && d.Type != nil {
		typeName = protoreflect.Kind(*d.Type).String()
	}
	f.protoType = l.resolve(file, m.name, typeName)
	f.repeated = d.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED
	if d.OneofIndex != nil {
		f.oneof = int(*d.OneofIndex)
	}
	presence := cmp.Or(d.Options.GetFeatures().GetFieldPresence(), file.Options.GetFeatures().GetFieldPresence())
	implicit := file.GetSyntax() == "proto3" || presence == descriptorpb.FeatureSet_IMPLICIT
	hasPresence := !implicit || d.GetProto3Optional() || f.oneof >= 0 || f.message != nil
	f.nullable = hasPresence && !m.isMap
	switch _, taken := m.index[f.number]; {
	case f.kind == 0:
		return f, errors.New("neither it nor a reference defines the type")
	case taken:
		return f, errors.New("another field has the number")
	case f.oneof >= m.oneofs:
		return f, errors.New("it lacks the oneof")
	case f.nullable || d.DefaultValue == nil:
		return f, nil
	}
	unset, ok := f.parseDefault(*d.DefaultValue)
	if !ok {
		return f, errors.New("the default does not fit the type")
	}
	f.unset = unset
	return f, nil
}

// resolve searches for a type from the innermost scope outward. A field of the same name does not
// hide it. The result has no kind if there is no such type.
func (l *protoLinker) resolve(file *protoFile, scope protoreflect.FullName, name string) protoType {
	kind := protoreflect.Kind(descriptorpb.FieldDescriptorProto_Type_value["TYPE_"+strings.ToUpper(name)])
	if kind.String() == name && !slices.Contains([]string{"message", "enum", "group"}, name) {
		return protoType{kind: kind}
	}
	name, isAbsolute := strings.CutPrefix(name, ".")
	if isAbsolute {
		scope = ""
	}
	for ; ; scope = scope.Parent() {
		if full := scope.Append(protoreflect.Name(name)); file.visible[l.owners[full]] {
			return l.types[full]
		}
		if scope == "" {
			return protoType{}
		}
	}
}

// parseDefault parses a field's default. Unlike protoc, Java allows one in proto3, and then omits that
// value instead of zero.
func (t protoType) parseDefault(text string) (_ wireValue, ok bool) {
	signed, err := strconv.ParseInt(text, 0, 64)
	number := uint64(signed)
	switch t.kind {
	case protoreflect.StringKind, protoreflect.BytesKind:
		return wireValue{bytes: []byte(text)}, true
	case protoreflect.EnumKind:
		value, found := t.numbers[text]
		return wireValue{number: uint64(value)}, found
	case protoreflect.BoolKind:
		return wireValue{number: protowire.EncodeBool(strings.EqualFold(text, "true"))}, true
	case protoreflect.FloatKind:
		value, err := strconv.ParseFloat(text, 32)
		return wireValue{number: uint64(math.Float32bits(float32(value)))}, err == nil
	case protoreflect.DoubleKind:
		value, err := strconv.ParseFloat(text, 64)
		return wireValue{number: math.Float64bits(value)}, err == nil
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		number = protowire.EncodeZigZag(signed)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		number, err = strconv.ParseUint(text, 0, 64)
	}
	return wireValue{number: number}, err == nil
}
