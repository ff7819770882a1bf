package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/tierfs/tierfs/internal/human"
)

// FileVariable is the environment variable that names the settings file, as --config does.
const FileVariable = "TIERFS_CONFIG"

// storeVariables are the environment equivalents of --store.
var storeVariables = []string{"TIERFS_STORE", "TIERFS_STORE_URL"}

// shortVariables are the variables that do not name a single setting.
var shortVariables = append([]string{FileVariable}, storeVariables...)

// serviceVariable matches the variables that Kubernetes and Docker set for a service named tierfs.
// They are not settings.
var serviceVariable = regexp.MustCompile(`^TIERFS_(.*_)?(SERVICE_(HOST|PORT)|PORT)(_[0-9A-Z_]+)?$`)

// environment applies the variables that start with TIERFS_. A variable that resembles a setting,
// or starts like one, is an error, so that a typo does not silently select the default. Other
// TIERFS_ variables are ignored.
func (l *loader) environment(environ []string) error {
	byEnv := make(map[string]string)
	for path, k := range l.keys {
		byEnv[k.env()] = path
	}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if slices.Contains(storeVariables, name) { // first, so that more specific variables override the URL
			if err := l.storeURL(value, Origin{FromEnv, name}); err != nil {
				return err
			}
		}
	}
	for _, entry := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, "TIERFS_") || slices.Contains(shortVariables, name) {
			continue
		}
		origin := Origin{FromEnv, name}
		path, ok := byEnv[name]
		switch {
		case path == topicPath:
			if err := l.topicVariable(value, origin); err != nil {
				return err
			}
		case ok:
			if err := l.text(path, value, origin); err != nil {
				return err
			}
		case l.isSecretFile(name, byEnv):
			if err := l.secretFile(byEnv[strings.TrimSuffix(name, fileSuffix)], value, origin); err != nil {
				return err
			}
		case serviceVariable.MatchString(name):
		default:
			if e := unknownVariable(name, slices.Sorted(maps.Keys(byEnv))); e != nil {
				return e
			}
			// only a warning, because released versions accept the name
			if near := human.Nearest(name, shortVariables, 3); near != "" {
				l.cfg.warnings[name] = &Error{Where: name, Problem: "is not a setting", Remedy: "did you mean " + near + "?"}
			}
		}
	}
	return nil
}

// fileSuffix turns the variable of a secret into a variable that names a file with the secret.
// Unlike a variable, such a file can change while a container runs.
const fileSuffix = "_FILE"

func (l *loader) isSecretFile(name string, byEnv map[string]string) bool {
	plain, ok := strings.CutSuffix(name, fileSuffix)
	return ok && (l.keys[byEnv[plain]].secret != "" || byEnv[plain] == "store.s3.access_key") // changes with its secret
}

// secretFile applies the content of a file, without the white space around it.
func (l *loader) secretFile(path, file string, origin Origin) error {
	if other := l.cfg.origins[path]; other.Where == l.keys[path].env() {
		return &Error{Where: origin.Where, Key: path, Problem: "is also set by " + other.Where, Remedy: "remove one of the two variables"}
	}
	content, err := human.ReadFile(file, human.MaxSettings)
	if err != nil {
		return &Error{Where: origin.Where, Key: path, Problem: "cannot be read: " + err.Error(), Remedy: "name a file that contains the value"}
	}
	value := strings.TrimSpace(content)
	if value == "" {
		return &Error{Where: origin.Where, Key: path, Problem: "is empty in " + file, Remedy: "write the value into the file"}
	}
	return l.text(path, value, origin)
}

func unknownVariable(name string, known []string) *Error {
	near := human.Nearest(name, known, 4)
	table, _, _ := strings.Cut(strings.TrimPrefix(name, "TIERFS_"), "_")
	inTable := slices.ContainsFunc(known, func(k string) bool { return strings.HasPrefix(k, "TIERFS_"+table+"_") })
	if near == "" && !inTable {
		return nil
	}
	remedy := "remove it; `tierfs config` lists all settings"
	if near = human.Nearest(name, slices.Concat(known, shortVariables), 4); near != "" {
		remedy = fmt.Sprintf("did you mean %s?", near)
	}
	return &Error{Where: name, Problem: "is not a setting", Remedy: remedy}
}

// topicVariable reads TIERFS_RETENTION_TOPIC, a list of inline TOML tables: [{name = "a",
// local_retention_age = "6 h"}].
func (l *loader) topicVariable(value string, origin Origin) error {
	var v map[string]any
	if _, err := toml.Decode("v = "+value, &v); err != nil {
		return &Error{
			Where: origin.Where, Key: topicPath, Value: value, Problem: "is not TOML",
			Remedy: `write it like [{name = "orders-*", local_retention_age = "6 h"}]`,
		}
	}
	return l.setTopics(v["v"], func(string) Origin { return origin })
}

// suggestion returns the fix for an unknown name.
func suggestion(name string, names []string) string {
	if n := human.Nearest(name, names, 2+len(strings.TrimPrefix(name, parent(name)))/3); n != "" {
		return fmt.Sprintf("did you mean %s?", n)
	}
	leaf := name[strings.LastIndexByte(name, '.')+1:] // the key may be in the wrong table
	otherLeaf := func(n string) bool { return !strings.HasSuffix(n, "."+leaf) }
	if found := slices.DeleteFunc(slices.Clone(names), otherLeaf); len(found) > 0 {
		return fmt.Sprintf("did you mean %s?", strings.Join(found, " or "))
	}
	return "remove it; `tierfs config` lists all settings"
}
