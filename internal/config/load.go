package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/tierfs/tierfs/internal/human"
)

// DefaultFile is read, if it exists, when no other file is named.
const DefaultFile = "/etc/tierfs/tierfs.toml"

// The sources of a value, from lowest to highest precedence.
const (
	FromDefault = "default"
	FromFile    = "file"
	FromEnv     = "environment"
	FromFlag    = "flag"
)

// Origin is where a value came from.
type Origin struct {
	Source string // one of the From constants
	Where  string // "/etc/tierfs/tierfs.toml:12", "TIERFS_CACHE_SIZE", "--cache-size"; "" for a default
}

// String returns a short description for display.
func (o Origin) String() string {
	if o.Source == FromDefault {
		return FromDefault
	}
	return o.Source + " " + o.Where
}

// Setting is one value from the command line.
type Setting struct {
	Path  string // the key
	Value string
	Where string // "--cache-size", or the argument's name
}

// Input contains the sources that Load merges.
type Input struct {
	File  string    // must exist; "" = DefaultFile if that exists
	Env   []string  // in the format of os.Environ
	Flags []Setting // later flags override earlier flags
}

// Load returns the effective settings, without validating them. An error is an *Error, or the
// system's error for a file that cannot be read.
func Load(in Input) (*Config, error) {
	c := Default()
	c.origins, c.written, c.warnings = make(map[string]Origin), make(map[string]string), make(map[string]*Error)
	l := loader{cfg: c, keys: make(map[string]key)}
	for _, k := range c.keys() {
		l.keys[k.path] = k
	}
	if err := l.file(in.File); err != nil {
		return nil, err
	}
	if err := l.environment(in.Env); err != nil {
		return nil, err
	}
	for _, s := range in.Flags {
		if err := l.text(s.Path, s.Value, Origin{FromFlag, s.Where}); err != nil {
			return nil, err
		}
	}
	if err := l.topics(); err != nil {
		return nil, err
	}
	return c, nil
}

// loader fills one Config.
type loader struct {
	cfg         *Config
	keys        map[string]key
	topicTables []map[string]any // from the highest-precedence source that has them
	topicOrigin func(path string) Origin
}

func (l *loader) file(path string) error {
	name := path
	if name == "" {
		name = DefaultFile
	}
	content, err := human.ReadFile(name, human.MaxSettings)
	if path == "" && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	if nestsTooDeeply(content) {
		return &Error{Where: name, Problem: fmt.Sprintf("has brackets or keys more than %d levels deep", maxNesting), Remedy: "check that this is the right file"}
	}
	var root map[string]any
	if _, err := toml.Decode(content, &root); err != nil {
		return l.tomlError(name, content, err)
	}
	at := scanLines(content)
	origin := func(path string) Origin {
		return Origin{FromFile, fmt.Sprintf("%s:%d", name, max(1, at.of(path)))}
	}
	return l.table("", root, origin)
}

// table applies a table of the file, in the order of its lines.
func (l *loader) table(prefix string, table map[string]any, origin func(string) Origin) error {
	if url, ok := table["url"].(string); ok && prefix == "store." {
		// first, so that more specific keys override the URL
		if err := l.storeURL(url, origin(storeURLPath)); err != nil {
			return err
		}
		delete(table, "url")
	}
	names := slices.Sorted(maps.Keys(table))
	slices.SortStableFunc(names, func(a, b string) int {
		return strings.Compare(lineOrder(origin(prefix+a)), lineOrder(origin(prefix+b)))
	})
	for _, name := range names {
		path := prefix + name
		v := table[name]
		sub, isTable := v.(map[string]any)
		switch {
		case path == topicPath:
			if err := l.setTopics(v, origin); err != nil {
				return err
			}
		case isTable && l.isTable(path):
			if err := l.table(path+".", sub, origin); err != nil {
				return err
			}
		default:
			if err := l.value(path, v, origin(path)); err != nil {
				return err
			}
		}
	}
	return nil
}

// lineOrder makes "file:9" sort before "file:10".
func lineOrder(o Origin) string {
	return fmt.Sprintf("%20s", o.Where[strings.LastIndexByte(o.Where, ':')+1:])
}

func (l *loader) isTable(path string) bool {
	for k := range l.keys {
		if strings.HasPrefix(k, path+".") {
			return true
		}
	}
	return false
}

// value applies one value of the file.
func (l *loader) value(path string, v any, origin Origin) error {
	k, ok := l.keys[path]
	if url, isText := v.(string); isText && path == "store" && strings.Contains(url, ":") {
		return l.storeURL(url, origin)
	}
	if !ok && l.isTable(path) {
		e := &Error{
			Where: origin.Where, Key: path, Problem: "is a table, not a value",
			Remedy: fmt.Sprintf("start a line with [%s]", path),
		}
		if s, ok := v.(string); ok { // a list may contain a secret
			e.Value = human.Redact(s)
		}
		return e
	}
	if _, dotted := v.(map[string]any); !ok && dotted && knownTable(path[strings.LastIndexByte(path, '.')+1:]) {
		return &Error{
			Where: origin.Where, Key: path, Problem: "is not a setting: in TOML, the keys after a [table] header belong to that table",
			Remedy: "move this line above the first table header",
		}
	}
	if !ok {
		return l.unknown(path, origin)
	}
	if err := k.setValue(v); err != nil {
		return valueError(k, fmt.Sprint(v), err, origin)
	}
	l.set(k, fmt.Sprint(v), origin)
	return nil
}

// knownTable reports whether word is the name of a top-level table.
func knownTable(word string) bool {
	return slices.ContainsFunc(Default().keys(), func(k key) bool { return strings.HasPrefix(k.path, word+".") })
}

// text applies one value from the environment or the command line.
func (l *loader) text(path, s string, origin Origin) error {
	k, ok := l.keys[path]
	if !ok {
		return l.unknown(path, origin)
	}
	if err := k.setText(s); err != nil {
		return valueError(k, s, err, origin)
	}
	l.set(k, s, origin)
	return nil
}

// set records the origin of a key's value, and how the value was written.
func (l *loader) set(k key, written string, origin Origin) {
	l.cfg.origins[k.path] = origin
	l.cfg.written[k.path] = written
	delete(l.cfg.warnings, k.path)
	if warning := k.warning(written); warning != nil {
		warning.Where = origin.Where
		l.cfg.warnings[k.path] = warning
	}
}

// storeURL applies a store URL, as in --store.
func (l *loader) storeURL(url string, origin Origin) error {
	list, err := StoreURL(url, origin.Where)
	if err != nil {
		return err
	}
	for _, s := range list {
		if err := l.text(s.Path, s.Value, origin); err != nil {
			return err
		}
	}
	return nil
}

func valueError(k key, value string, err error, origin Origin) *Error {
	if value == "" {
		value = `""`
	}
	e := &Error{Where: origin.Where, Key: k.path, Value: k.shown(value), Problem: err.Error(), Remedy: k.example()}
	if m, ok := errors.AsType[*syntaxError](err); ok {
		e.Problem, e.Remedy = m.problem, m.remedy
	}
	return e
}

// unknown returns the error for an unknown key.
func (l *loader) unknown(path string, origin Origin) *Error {
	names := map[string]bool{storeURLPath: true}
	for name := range l.keys {
		for at := name; at != ""; at = parent(at) {
			names[at] = true
		}
	}
	return &Error{
		Where: origin.Where, Key: path, Problem: "is not a setting",
		Remedy: suggestion(path, slices.Sorted(maps.Keys(names))),
	}
}

// parent returns the path of the table that contains a key, or "" at the top level.
func parent(path string) string { return path[:max(0, strings.LastIndexByte(path, '.'))] }
