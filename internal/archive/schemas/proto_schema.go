package schemas

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/tierfs/tierfs/internal/archive/records"
)

// protoSchema is a compiled Protobuf file with its imports.
type protoSchema struct {
	root     *protoMessage // stands for the file
	messages map[protoreflect.FullName]*protoMessage
	enums    map[protoreflect.FullName]map[int32]string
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
	name     string // as a JSON string
	number   protoreflect.FieldNumber
	kind     protoreflect.Kind
	repeated bool
	nullable bool // it is null, not zero, if it is not set
	oneof    int  // the index of its oneof, or -1
	message  *protoMessage
	enum     map[int32]string // the JSON of each value
}

// protoLinker builds the descriptors of a file and its imports.
type protoLinker struct {
	texts  map[string]string // by import path
	files  protoregistry.Files
	roots  map[string]*protoMessage // of the visited files
	schema *protoSchema
}

func compileProto(text string, imports []imported) (codec, error) {
	const path = "(schema)"
	s := &protoSchema{messages: map[protoreflect.FullName]*protoMessage{}, enums: map[protoreflect.FullName]map[int32]string{}}
	l := protoLinker{texts: confluentFiles(), roots: map[string]*protoMessage{}, schema: s}
	for _, one := range imports {
		l.texts[one.name] = one.text
	}
	l.texts[path] = text
	if err := l.load(path); err != nil {
		return nil, err
	}
	file, err := l.files.FindFileByPath(path)
	if err != nil {
		return nil, err
	}
	// The message indexes of a file that only exports another one refer to that one.
	if list := file.Imports(); file.Messages().Len() == 0 && list.Len() == 1 && list.Get(0).IsPublic {
		file = list.Get(0).FileDescriptor
	}
	s.root = l.roots[file.Path()]
	return s.decode, nil
}

// load registers a file after its imports, and compiles its messages. It skips an import that it does
// not have, which is harmless if that only defines options.
func (l *protoLinker) load(path string) error {
	if l.roots[path] != nil {
		return nil
	}
	l.roots[path] = &protoMessage{}
	file, err := l.find(path)
	if file == nil || err != nil {
		return err
	}
	for _, dependency := range file.Dependency {
		if err := l.load(dependency); err != nil {
			return err
		}
	}
	linked, err := protodesc.FileOptions{AllowUnresolvable: true}.New(file, &l.files)
	if err != nil {
		return err
	}
	if err := l.files.RegisterFile(linked); err != nil {
		return err
	}
	return l.schema.addAll(l.roots[path], linked.Messages())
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
		return parseProto(path, text)
	}
	return nil, nil
}

// parseProto parses the source of a file, or its descriptor in base64, as some clients register it.
func parseProto(path, text string) (*descriptorpb.FileDescriptorProto, error) {
	if encoded, err := base64.StdEncoding.DecodeString(text); err == nil {
		file := &descriptorpb.FileDescriptorProto{}
		err := proto.UnmarshalOptions{RecursionLimit: records.MaxDepth}.Unmarshal(encoded, file)
		file.Name = &path
		return file, err
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(path, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	// Validation would refuse `option map_entry`, which Confluent's registry writes for a map of a
	// schema that was registered as a descriptor.
	parsed, err := parser.ResultFromAST(tree, false, handler)
	if err != nil {
		return nil, err
	}
	_, err = options.InterpretUnlinkedOptions(parsed)
	return parsed.FileDescriptorProto(), err
}

// message returns the message of a name, which may not be compiled yet.
func (s *protoSchema) message(name protoreflect.FullName) *protoMessage {
	if s.messages[name] == nil {
		s.messages[name] = &protoMessage{name: name, index: map[protoreflect.FieldNumber]int{}}
		s.messages[name].decode = s.codec(s.messages[name])
	}
	return s.messages[name]
}

func (s *protoSchema) addAll(parent *protoMessage, list protoreflect.MessageDescriptors) error {
	for i := range list.Len() {
		if err := s.add(parent, list.Get(i)); err != nil {
			return err
		}
	}
	return nil
}

func (s *protoSchema) add(parent *protoMessage, d protoreflect.MessageDescriptor) error {
	m := s.message(d.FullName())
	m.oneofs = d.Oneofs().Len()
	m.isMap = d.IsMapEntry()
	m.style = styleOf(d)
	if m.isMap {
		parent.entries++
	} else {
		parent.nested = append(parent.nested, m)
	}
	for i := range d.Fields().Len() {
		field := d.Fields().Get(i)
		f := protoField{name: quote(string(field.Name())), kind: field.Kind(), repeated: field.Cardinality() == protoreflect.Repeated, oneof: -1}
		f.number = field.Number()
		f.nullable = field.HasPresence() && !m.isMap
		if oneof := field.ContainingOneof(); oneof != nil {
			f.oneof = oneof.Index()
		}
		switch message, enum := field.Message(), field.Enum(); {
		case message != nil && message.IsPlaceholder(), enum != nil && enum.IsPlaceholder():
			return fmt.Errorf("neither it nor a reference defines the type of %s", field.FullName())
		case message != nil:
			f.kind = protoreflect.MessageKind // also for a group
			f.message = s.message(message.FullName())
		case enum != nil:
			f.enum = s.enum(enum)
		}
		m.index[f.number] = i
		m.fields = append(m.fields, f)
	}
	return s.addAll(m, d.Messages())
}

func (s *protoSchema) enum(d protoreflect.EnumDescriptor) map[int32]string {
	if s.enums[d.FullName()] != nil {
		return s.enums[d.FullName()]
	}
	names := map[int32]string{}
	for i := d.Values().Len() - 1; i >= 0; i-- { // the first of several aliases counts
		value := d.Values().Get(i)
		names[int32(value.Number())] = quote(string(value.Name()))
	}
	if d.FullName() == wellKnownPackage+".NullValue" {
		names[0] = "null"
	}
	s.enums[d.FullName()] = names
	return names
}
