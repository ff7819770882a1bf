package bucket

import (
	"bytes"
	"iter"
)

// A splitter finds the members of JSON objects that have no white space. It is many times faster than
// package json, because it does not validate their values.
type splitter struct{ failed bool }

// member is a member of an object. Its fields are parts of the object.
type member struct{ name, value, whole []byte }

// members returns the members of an object. It ends early if s has failed.
func (s *splitter) members(object []byte) iter.Seq[member] {
	return func(yield func(member) bool) {
		rest := s.inside(object, '{', '}')
		for len(rest) > 0 {
			whole := rest[:memberLength(rest)]
			name, value, _ := bytes.Cut(whole, []byte(":")) // a name with a colon fails
			name = s.text(name)
			if s.failed || !yield(member{name, value, whole}) {
				return
			}
			rest = rest[min(len(whole)+1, len(rest)):]
		}
	}
}

// find returns the value of an object's member, or nil.
func (s *splitter) find(object []byte, name string) []byte {
	for m := range s.members(object) {
		if string(m.name) == name {
			return m.value
		}
	}
	return nil
}

// text returns the content of a string, which must have no escape.
func (s *splitter) text(value []byte) []byte {
	s.failed = s.failed || bytes.IndexByte(value, '\\') >= 0
	return s.inside(value, '"', '"')
}

// inside returns a value without its delimiters. A nil value stands for a missing member.
func (s *splitter) inside(value []byte, first, last byte) []byte {
	if len(value) >= 2 && value[0] == first && value[len(value)-1] == last {
		return value[1 : len(value)-1]
	}
	s.failed = s.failed || value != nil
	return nil
}

// memberLength returns the number of bytes before the first comma that is not within a value.
func memberLength(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i += 1 + closingQuote(b[i+1:])
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case ',':
			if depth == 0 {
				return i
			}
		}
	}
	return len(b)
}

// closingQuote returns the index of the first quotation mark that is not escaped, or len(b).
func closingQuote(b []byte) int {
	for i := 0; ; i++ {
		distance := bytes.IndexByte(b[i:], '"')
		if distance < 0 {
			return len(b)
		}
		i += distance
		backslashes := i - len(bytes.TrimRight(b[:i], `\`))
		if backslashes%2 == 0 {
			return i
		}
	}
}
