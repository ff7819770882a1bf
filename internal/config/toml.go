package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
)

// tomlError converts an error of the TOML parser into an error that names the file, the line and
// the setting.
func (l *loader) tomlError(file, data string, err error) error {
	var p toml.ParseError
	if !errors.As(err, &p) {
		return &Error{Where: file, Problem: err.Error()}
	}
	where := fmt.Sprintf("%s:%d", file, p.Position.Line)
	message := strings.TrimSuffix(p.Message, ".")
	if strings.HasPrefix(message, "Key '") { // the message names a key, but no value
		return &Error{Where: where, Problem: "not TOML: " + message, Remedy: "keep one definition, and move the settings of one table together"}
	}
	a, known := l.assignmentOn(data, p.Position.Line)
	if known {
		if e := a.misspelled(); e != nil {
			e.Where = where
			return e
		}
	}
	if !known || a.key.secret != "" {
		message = redactQuoted(message)
	}
	problem := "not TOML: "
	if known {
		problem = "is not TOML: "
	}
	return &Error{Where: where, Key: a.key.path, Problem: problem + message, Remedy: remedyOfText(message)}
}

// remedyOfText returns the fix for a syntax error, including errors caused by invisible characters.
func remedyOfText(message string) string {
	switch {
	case strings.Contains(message, "UTF-8"):
		return "save the file as UTF-8"
	case strings.Contains(message, `\u00a0`):
		return "retype the spaces in this line: one is a no-break space, probably copied from a web page"
	case strings.Contains(message, "expected value but found ***"):
		return "put the value in quotes"
	}
	return "correct this line"
}

var (
	// quoted matches every quoted part of a message of the TOML parser. It has to match the short
	// parts too, because their closing quote would otherwise open the next match.
	quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'\\''|'[^']*'`)
	// harmless matches a quoted part that is one character, or a delimiter of strings.
	harmless = regexp.MustCompile(`^.(\\?.?|\\u[0-9a-f]{4}|0x[0-9a-f]{2}|["']+).$`)
)

// redactQuoted hides the input that a message of the TOML parser quotes, because it may be a secret.
func redactQuoted(message string) string {
	return quoted.ReplaceAllStringFunc(message, func(part string) string {
		if harmless.MatchString(part) {
			return part
		}
		return "***"
	})
}

// assignment is a line of a file that sets a known key.
type assignment struct {
	key   key
	name  string // as written
	value string // the rest of the line, as written
	colon bool   // the separator is a colon, as in YAML
}

// assignmentOn parses one line of a file that is not valid TOML. It finds no key in a file with
// multi-line strings, because the line may be inside such a string, which may be a secret.
func (l *loader) assignmentOn(data string, number int) (a assignment, ok bool) {
	all := strings.SplitN(data, "\n", number+1)
	if number < 1 || number > len(all) || strings.Contains(data, `"""`) || strings.Contains(data, "'''") {
		return a, false
	}
	line := all[number-1]
	a.name, a.value, ok = strings.Cut(line, "=")
	if name, value, found := strings.Cut(line, ":"); found && (!ok || len(name) < len(a.name)) {
		a.name = name
		a.value = value
		a.colon = true
		all[number-1] = name + "="
	}
	a.name = strings.TrimSpace(a.name)
	a.value = strings.TrimSpace(a.value)
	for path, at := range scanLines(strings.Join(all[:number], "\n")) {
		if at == number {
			a.key, ok = l.find(path)
			return a, ok
		}
	}
	return a, false
}

// find returns a key by its path, including the keys in entries of retention.topic.
func (l *loader) find(path string) (key, bool) {
	if k, ok := l.keys[path]; ok {
		return k, true
	}
	entry, ok := strings.CutPrefix(path, topicPath+".")
	number, name, _ := strings.Cut(entry, ".")
	if !ok || name == "" {
		return key{}, false
	}
	for _, k := range fields(topicPath+"."+number+".", reflect.ValueOf(new(Topic)).Elem()) {
		if k.path == path {
			return k, true
		}
	}
	return key{}, false
}

// misspelled returns an error that shows the correct syntax for the line, or nil if the value's
// syntax is not the problem.
func (a assignment) misspelled() *Error {
	value := a.value
	var v map[string]any
	_, err := toml.Decode("v = "+value, &v)
	switch {
	case !a.colon && (err == nil || value == "" || strings.ContainsRune(`"'[{`, rune(value[0]))):
		return nil
	case err != nil:
		value, _, _ = strings.Cut(value, " #")
		value = strings.Trim(strings.TrimSpace(value), `"'“”„‘’`)
	}
	try := a.key
	try.field = reflect.New(a.key.field.Type()).Elem()
	if err != nil {
		if wrongly := try.setText(value); wrongly != nil {
			return valueError(a.key, value, wrongly, Origin{})
		}
		value = strconv.Quote(value)
	}
	problem := "is not in quotes"
	switch try.field.Interface().(type) {
	case int, bool:
		problem = "is not valid TOML"
		if err != nil {
			value = try.text()
		}
	}
	if a.colon {
		problem = "has a colon where an equals sign belongs"
	}
	shown := a.key.shown(a.value)
	value = a.key.shown(value)
	if shown == "***" {
		value = `"..."`
	}
	return &Error{Key: a.key.path, Value: shown, Problem: problem, Remedy: fmt.Sprintf("write %s = %s", a.name, value)}
}

// maxNesting limits the depth of a settings file's brackets and dotted keys. No setting is nearly that
// deep, and the TOML parser's time and memory grow with the square of the depth.
const maxNesting = 16

// stringOrComment matches the parts of a TOML document whose brackets and dots mean nothing.
var stringOrComment = regexp.MustCompile(`(?s)"""(?:\\.|[^\\])*?"{3,5}|'''.*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|#[^\n]*`)

// nestsTooDeeply reports whether a TOML document exceeds maxNesting.
func nestsTooDeeply(document string) bool {
	brackets, dots := 0, 0
	for _, c := range stringOrComment.ReplaceAllString(document, "") {
		switch c {
		case '[', '{':
			brackets++
		case ']', '}':
			brackets--
		case '.':
			dots++
		case '\n', '=', ',':
			dots = 0
		}
		if max(brackets, dots) > maxNesting {
			return true
		}
	}
	return false
}
