package schemas

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/scanner"
	"unicode"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tierfs/tierfs/internal/cat"
)

// Confluent's registry stores text that protoc and the parsers for Go refuse, such as
// `package my-db.2024;` or an option whose value is a list. This parser reads only the declarations
// that decoding needs. It skips the others, because the registry has already validated the schema.

// presenceOption matches both spellings of the only feature of editions that changes the JSON.
var presenceOption = regexp.MustCompile(`^features\b.*field_presence[=:](IMPLICIT|EXPLICIT|LEGACY_REQUIRED)`)

// protoParser parses one file. After the first error, it acts as if the text had ended.
type protoParser struct {
	scanner scanner.Scanner
	file    *descriptorpb.FileDescriptorProto
	err     error
}

// statement is the text up to a semicolon or a brace. For example, `int32 a = 1 [b = 2, c = 3];` has
// four words, and the options "b=2" and "c=3". The statement `option b = 2;` has no words.
type statement struct {
	words   []string
	options []string
	body    []statement // between the braces that follow
	isBlock bool
	line    int
}

// parseProto parses the source of a file, or its descriptor in base64, as some clients register it.
func parseProto(text string) (*descriptorpb.FileDescriptorProto, error) {
	p := protoParser{file: &descriptorpb.FileDescriptorProto{}}
	if encoded, err := base64.StdEncoding.DecodeString(text); err == nil {
		return p.file, proto.UnmarshalOptions{RecursionLimit: cat.MaxDepth}.Unmarshal(encoded, p.file)
	}
	p.scanner.Init(strings.NewReader(text))
	p.scanner.Error = func(*scanner.Scanner, string) {} // Go has stricter rules for strings
	p.scanner.IsIdentRune = func(r rune, _ int) bool {
		return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("_-.", r)
	}
	p.declareFile(p.block(0))
	return p.file, p.err
}

func (p *protoParser) fail(line int, reason string) {
	if p.err == nil {
		p.err = fmt.Errorf("line %d: %s", line, reason)
	}
}

// block reads statements up to a closing brace, or at the depth 0 up to the end of the text.
func (p *protoParser) block(depth int) (all []statement) {
	for p.err == nil {
		s, end := p.statement()
		isEmpty := len(s.words)+len(s.options) == 0
		switch {
		case depth > cat.MaxDepth:
			p.fail(s.line, "the braces are nested too deeply")
		case end == '{':
			s.isBlock = true
			s.body = p.block(depth + 1)
		case end == ';':
		case isEmpty && end == '}' && depth > 0, isEmpty && end == scanner.EOF && depth == 0:
			return all
		default:
			p.fail(s.line, "a semicolon or a bracket is missing")
		}
		if !isEmpty {
			all = append(all, s)
		}
	}
	return nil
}

// statement also returns the token that has ended the statement.
func (p *protoParser) statement() (s statement, end rune) {
	for {
		token := p.scanner.Scan()
		s.line = p.scanner.Line
		switch word := p.scanner.TokenText(); {
		case token == scanner.EOF, token == ';', token == '{', token == '}':
			return s, token
		case word == "option" && len(s.words) == 0:
			s.options = p.options(';')
			return s, ';'
		case token == '[':
			s.options = p.options(']')
		default:
			s.words = append(s.words, word)
		}
	}
}

// options returns the options before a token, without white space.
func (p *protoParser) options(end rune) (all []string) {
	var option []byte
	depth := 0
	for token := p.scanner.Scan(); token != scanner.EOF; token = p.scanner.Scan() {
		switch {
		case depth == 0 && token == end:
			return append(all, string(option))
		case depth == 0 && token == ',':
			all = append(all, string(option))
			option = nil
			continue
		case token == '{', token == '[':
			depth++
		case token == '}', token == ']':
			depth--
		}
		option = append(option, p.scanner.TokenText()...)
	}
	p.fail(p.scanner.Line, "an option does not end")
	return nil
}

func (s statement) word(i int) string {
	if i < 0 || i >= len(s.words) {
		return ""
	}
	return s.words[i]
}

// features returns nil unless an option sets the field presence.
func (s statement) features() *descriptorpb.FeatureSet {
	for _, option := range s.options {
		if match := presenceOption.FindStringSubmatch(option); match != nil {
			presence := descriptorpb.FeatureSet_FieldPresence(descriptorpb.FeatureSet_FieldPresence_value[match[1]])
			return &descriptorpb.FeatureSet{FieldPresence: &presence}
		}
	}
	return nil
}

func (p *protoParser) declareFile(all []statement) {
	file := p.file
	root := &descriptorpb.DescriptorProto{}
	for _, s := range all {
		switch s.word(0) {
		case "":
			if features := s.features(); features != nil {
				file.Options = &descriptorpb.FileOptions{Features: features}
			}
		case "syntax", "edition":
			file.Syntax = new(unquote(strings.TrimPrefix(strings.Join(s.words[1:], ""), "=")))
		case "package":
			file.Package = new(strings.Join(s.words[1:], ""))
		case "import":
			if s.word(1) == "public" {
				file.PublicDependency = append(file.PublicDependency, int32(len(file.Dependency)))
			}
			path := strings.TrimLeftFunc(strings.Join(s.words, ""), unicode.IsLetter)
			file.Dependency = append(file.Dependency, unquote(path))
		default:
			p.declare(root, nil, s)
		}
	}
	file.MessageType = root.NestedType
	file.EnumType = root.EnumType
}

// declare adds statements to a message. oneof is the index of the oneof around them, or nil.
func (p *protoParser) declare(m *descriptorpb.DescriptorProto, oneof *int32, all ...statement) {
	for _, s := range all {
		keyword := s.word(len(s.words) - 2) // a visibility can precede it
		name := s.word(len(s.words) - 1)
		switch {
		case slices.Contains(s.words, "="):
			p.declareField(m, oneof, s)
		case s.isBlock && keyword == "message":
			p.declareMessage(m, name, s.body...)
		case s.isBlock && keyword == "enum":
			p.declareEnum(m, name, s.body)
		case s.isBlock && keyword == "oneof":
			m.OneofDecl = append(m.OneofDecl, &descriptorpb.OneofDescriptorProto{})
			p.declare(m, new(int32(len(m.OneofDecl)-1)), s.body...)
		case slices.Contains(s.options, "map_entry=true"):
			m.Options = &descriptorpb.MessageOptions{MapEntry: new(true)}
		case !slices.Contains([]string{"", "reserved", "extensions", "extend", "service"}, s.word(0)):
			p.fail(s.line, "the declaration is unknown")
		}
	}
}

func (p *protoParser) declareMessage(parent *descriptorpb.DescriptorProto, name string, body ...statement) {
	m := &descriptorpb.DescriptorProto{Name: &name}
	p.declare(m, nil, body...)
	parent.NestedType = append(parent.NestedType, m)
}

func (p *protoParser) declareEnum(parent *descriptorpb.DescriptorProto, name string, body []statement) {
	enum := &descriptorpb.EnumDescriptorProto{Name: &name}
	for _, s := range body {
		if s.word(0) != "" && s.word(0) != "reserved" {
			_, value, number := p.assignment(s)
			enum.Value = append(enum.Value, &descriptorpb.EnumValueDescriptorProto{Name: &value, Number: &number})
		}
	}
	parent.EnumType = append(parent.EnumType, enum)
}

// assignment splits a statement that ends with `name = number`.
func (p *protoParser) assignment(s statement) (before []string, name string, number int32) {
	equals := slices.Index(s.words, "=")
	n, err := strconv.ParseInt(strings.Join(s.words[equals+1:], ""), 0, 32)
	if equals < 1 || err != nil {
		p.fail(s.line, "the declaration does not end with NAME = NUMBER")
		return nil, "", 0
	}
	return s.words[:equals-1], s.words[equals-1], int32(n)
}

// declareField sets a type name even for a scalar, and leaves it to the linker.
func (p *protoParser) declareField(m *descriptorpb.DescriptorProto, oneof *int32, s statement) {
	words, name, number := p.assignment(s)
	label := ""
	if len(words) > 1 && slices.Contains([]string{"optional", "required", "repeated"}, words[0]) {
		label, words = words[0], words[1:]
	}
	typeName := strings.Join(words, "")
	switch pair, isMap := strings.CutPrefix(typeName, "map<"); {
	case isMap:
		key, value, _ := strings.Cut(strings.TrimSuffix(pair, ">"), ",")
		if strings.Contains(pair, "<") {
			p.fail(s.line, "a map contains a map")
			return
		}
		label = "repeated"
		typeName = name + "(entry)" // no declared type can have this name
		p.declareMessage(m, typeName, statement{options: []string{"map_entry=true"}},
			statement{words: []string{key, "key", "=", "1"}}, statement{words: []string{value, "value", "=", "2"}})
	case s.isBlock: // a group
		typeName = name
		name = strings.ToLower(name)
		p.declareMessage(m, typeName, s.body...)
	}
	f := &descriptorpb.FieldDescriptorProto{Name: &name, Number: &number, TypeName: &typeName, OneofIndex: oneof}
	f.Options = &descriptorpb.FieldOptions{Features: s.features()}
	f.Proto3Optional = new(label == "optional")
	if label == "repeated" {
		f.Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
	}
	for _, option := range s.options {
		if value, ok := strings.CutPrefix(option, "default="); ok {
			f.DefaultValue = new(unquote(value))
		}
	}
	m.Field = append(m.Field, f)
}

// unquote returns the content of adjacent string literals. It returns any other text unchanged.
func unquote(text string) string {
	var content wrapperspb.BytesValue
	if prototext.Unmarshal([]byte("value:"+text), &content) != nil {
		return text
	}
	return string(content.Value)
}
