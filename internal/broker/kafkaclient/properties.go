package kafkaclient

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/tierfs/tierfs/internal/human"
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

// errorf returns an error that begins with the file and the key.
func (p *properties) errorf(key, format string, args ...any) error {
	name := printableKey.FindString(key)
	if name != key {
		name += "..."
	}
	return fmt.Errorf("%s: %s%s %w", p.file, p.label, name, fmt.Errorf(format, args...))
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

// parseProperties parses the decoded content of a file.
func parseProperties(file, content string) (*properties, error) {
	if strings.ContainsRune(content, 0) || strings.HasPrefix(content, "-----BEGIN ") {
		return nil, fmt.Errorf("%s is not a properties file; name a text file with lines such as security.protocol=SSL", file)
	}
	values, err := human.ParseProperties(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}

	p := &properties{file: file, entries: map[string]entry{}}
	for key, value := range values {
		p.entries[key] = entry{value: value}
	}
	return p, nil
}
