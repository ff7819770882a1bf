package kafkaconn

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/tierfs/tierfs/internal/base/text"
)

// properties is a parsed file in the syntax of java.util.Properties, or the options of its JAAS
// configuration.
type properties struct {
	file    string
	entries map[string]entry
	label   string // precedes each key in messages
}

type entry struct {
	value    string
	line     int  // on which the entry begins
	provided bool // the value may be a secret from a config provider
}

// get returns a value without surrounding whitespace, which Kafka removes even from passwords.
func (p *properties) get(key string) string {
	return strings.TrimFunc(p.entries[key].value, func(r rune) bool { return r <= ' ' })
}

// list returns the elements of a comma-separated value.
func (p *properties) list(key string) []string {
	elements := strings.FieldsFunc(p.get(key), func(r rune) bool { return r == ',' })
	for i := range elements {
		elements[i] = strings.TrimSpace(elements[i])
	}
	return elements
}

// printableKey matches the part of a key that is safe to print. Without a separator, a secret is
// part of its key.
var printableKey = regexp.MustCompile(`^(?:[\w.-]*?(?:password|secret|passphrase)|[\w.-]*)`)

// errorf returns an error that begins with the file, the line and the key.
func (p *properties) errorf(key, format string, args ...any) error {
	where := p.file
	if line := p.entries[key].line; line > 0 {
		where += ":" + strconv.Itoa(line)
	}
	name := printableKey.FindString(key)
	if name != key {
		name += "..."
	}
	return fmt.Errorf("%s: %s%s %w", where, p.label, name, fmt.Errorf(format, args...))
}

// oneWord matches a value that is safe to print. After a stray backslash, a value continues with
// the next line, which may contain a secret.
var oneWord = regexp.MustCompile(`^[\w.,-]{1,40}$`)

// unsupported returns the error for a key whose value is not one of the choices.
func (p *properties) unsupported(key, choices string) error {
	if value := p.get(key); oneWord.MatchString(value) && !p.entries[key].provided {
		return p.errorf(key, "is %s, which is not supported; use %s", value, choices)
	}
	return p.errorf(key, "has an invalid value; use %s, without quotes or a comment on the same line", choices)
}

// readNamed reads a file that a setting names. A relative path is tried next to the properties file
// first.
func (p *properties) readNamed(path string) ([]byte, error) {
	if nextToFile := filepath.Join(filepath.Dir(p.file), path); !filepath.IsAbs(path) {
		if _, err := os.Stat(nextToFile); err == nil {
			path = nextToFile
		}
	}
	raw, err := readFile(path)
	if cause, ok := errors.AsType[*fs.PathError](err); ok && strings.ContainsAny(path, "= \n") {
		err = cause.Err // the value may be a key, or continue with the line of a password
	}
	return raw, err
}

// maxFileSize limits a properties file or a keystore, in bytes.
const maxFileSize = 16 << 20

// readFile reads a regular file. It does not block on a pipe or a device.
func readFile(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, &os.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	case info.Size() > maxFileSize:
		return nil, &os.PathError{Op: "read", Path: path, Err: syscall.EFBIG}
	}
	return io.ReadAll(io.LimitReader(f, maxFileSize))
}

// decodeText is like [text.Decode], but reads invalid UTF-8 as ISO-8859-1, the encoding of Java's
// properties files.
func decodeText(raw []byte) string {
	decoded := text.Decode(raw)
	if utf8.ValidString(decoded) {
		return decoded
	}
	runes := make([]rune, len(decoded))
	for i := range len(decoded) {
		runes[i] = rune(decoded[i])
	}
	return string(runes)
}

// blank has the characters that the syntax counts as whitespace.
const blank = " \t\f"

func parseProperties(file string, raw []byte) (*properties, error) {
	text := decodeText(raw)
	if strings.ContainsRune(text, 0) || strings.HasPrefix(text, "-----BEGIN ") {
		return nil, fmt.Errorf("%s is not a properties file; name a text file with lines such as security.protocol=SSL", file)
	}
	p := &properties{file: file, entries: map[string]entry{}}
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		number := i + 1
		line := strings.TrimLeft(lines[i], blank)
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		var joined strings.Builder
		for continues(line) {
			joined.WriteString(line[:len(line)-1])
			line = ""
			i++
			if i < len(lines) {
				line = strings.TrimLeft(lines[i], blank)
			}
		}
		rawKey, rawValue := splitEntry(joined.String() + line)
		key, keyOK := unescape(rawKey)
		value, valueOK := unescape(rawValue)
		if !keyOK || !valueOK {
			return nil, fmt.Errorf(`%s:%d: \u is not followed by four hexadecimal digits; write a backslash as \\`, file, number)
		}
		p.entries[key] = entry{value: value, line: number}
	}
	return p, nil
}

// continues reports whether a line ends with an odd number of backslashes.
func continues(line string) bool { return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1 }

// splitEntry splits a line at the first separator that is not escaped.
func splitEntry(line string) (key, value string) {
	for i := 0; i < len(line); i++ {
		if line[i] == '\\' {
			i++
		} else if strings.IndexByte("=:"+blank, line[i]) >= 0 {
			value = strings.TrimLeft(line[i:], blank)
			if value != "" && (value[0] == '=' || value[0] == ':') {
				value = value[1:]
			}
			return line[:i], strings.TrimLeft(value, blank)
		}
	}
	return line, ""
}

// unescape resolves backslash escapes. It returns false for a malformed Unicode escape.
func unescape(s string) (string, bool) {
	var units []uint16 // two Unicode escapes can form a surrogate pair
	for in := []rune(s); len(in) > 0; in = in[1:] {
		r := in[0]
		if r == '\\' && len(in) > 1 {
			in = in[1:]
			if r = in[0]; r == 'u' {
				unit, err := strconv.ParseUint(string(in[1:min(5, len(in))]), 16, 16)
				if err != nil || len(in) < 5 {
					return "", false
				}
				units = append(units, uint16(unit))
				in = in[4:]
				continue
			}
			if i := strings.IndexRune("tnrf", r); i >= 0 {
				r = rune("\t\n\r\f"[i])
			}
		}
		units = utf16.AppendRune(units, r)
	}
	return string(utf16.Decode(units)), true
}
