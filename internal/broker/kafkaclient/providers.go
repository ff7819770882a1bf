package kafkaclient

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
)

const (
	keyProviders = "config.providers"

	providerPackage   = "org.apache.kafka.common.config.provider."
	fileProvider      = providerPackage + "FileConfigProvider"
	directoryProvider = providerPackage + "DirectoryConfigProvider"
	envProvider       = providerPackage + "EnvVarConfigProvider"
)

var (
	// variable matches ${provider:key} and ${provider:path:key}.
	variable = regexp.MustCompile(`\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}`)
	// printableVariable matches a variable that is safe to print. One that lacks its closing brace
	// can extend into a password.
	printableVariable = regexp.MustCompile(`^\$\{[\w:/.@-]+\}$`)
)

// resolve replaces the variables of config providers in the settings that begin with a prefix.
// Other settings may need a file or an environment that only Kafka's tools have.
func (p *properties) resolve(prefix string) error {
	if p.get(keyProviders) == "" {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(p.entries)) {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		var failure error
		e := p.entries[key]
		e.value = variable.ReplaceAllStringFunc(e.value, func(text string) string {
			e.provided = true
			value, err := p.provide(text)
			if !printableVariable.MatchString(text) {
				text = "a variable"
			}
			if err != nil && failure == nil {
				failure = p.errorf(key, "has %s, which cannot be resolved: %w", text, err)
			}
			return value
		})
		if failure != nil {
			return failure
		}
		p.entries[key] = e
	}
	return nil
}

// provide returns the value of one variable.
func (p *properties) provide(text string) (string, error) {
	match := variable.FindStringSubmatch(text)
	name, path, key := match[1], match[2], match[3]
	if !slices.Contains(p.list(keyProviders), name) {
		if slices.Contains([]string{"file", "directory", "dir", "env"}, name) {
			return "", fmt.Errorf("%s does not list %s", keyProviders, name)
		}
		return text, nil // a password may look like a variable
	}
	settings := keyProviders + "." + name
	switch p.get(settings + ".class") {
	case fileProvider:
		return p.fromFile(settings, path, key)
	case directoryProvider:
		return p.fromDirectory(settings, path, key)
	case envProvider:
		return p.fromEnvironment(settings, path, key)
	}
	return "", fmt.Errorf("%s.class is missing or not supported; use %s, %s or %s", settings, fileProvider, directoryProvider, envProvider)
}

func (p *properties) fromFile(settings, path, key string) (string, error) {
	if err := p.checkPath(settings, path); err != nil {
		return "", err
	}
	raw, err := p.readNamed(path)
	if err != nil {
		return "", err
	}
	values, err := parseProperties(path, human.Decode(raw)) // unlike Kafka's tools, its provider reads UTF-8
	if err != nil {
		return "", err
	}
	e, ok := values.entries[key]
	if !ok {
		return "", errors.New("the file has no such key")
	}
	return e.value, nil
}

func (p *properties) fromDirectory(settings, path, key string) (string, error) {
	if err := p.checkPath(settings, path); err != nil {
		return "", err
	}
	if strings.Contains(key, "/") {
		return "", errors.New("its key must be the name of a file, without a slash")
	}
	raw, err := p.readNamed(filepath.Join(path, key))
	// The line break at the end of a file would end a quoted string in sasl.jaas.config.
	return strings.TrimRight(human.Decode(raw), "\n"), err
}

// checkPath checks the path of a variable against the provider's allowed.paths.
func (p *properties) checkPath(settings, path string) error {
	if path == "" {
		return errors.New("it has no path; write it like ${provider:/path:key}")
	}
	key := settings + ".param.allowed.paths"
	allowed := p.list(key)
	containsPath := func(dir string) bool {
		rel, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(rel)
	}
	if len(allowed) > 0 && !slices.ContainsFunc(allowed, containsPath) {
		return fmt.Errorf("its path is not in %s", key)
	}
	return nil
}

func (p *properties) fromEnvironment(settings, path, name string) (string, error) {
	if path != "" {
		return "", errors.New("it has a path; write it like ${provider:NAME}")
	}
	key := settings + ".param.allowlist.pattern"
	if _, set := p.entries[key]; set {
		allowed, err := regexp.MatchString("^(?:"+p.get(key)+")$", name)
		if err != nil {
			return "", fmt.Errorf("%s is not a regular expression in RE2 syntax", key)
		}
		if !allowed {
			return "", fmt.Errorf("its name does not match %s", key)
		}
	}
	value, set := os.LookupEnv(name)
	if !set {
		return "", errors.New("the environment of tierfs has no such variable")
	}
	return value, nil
}
