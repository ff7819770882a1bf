package kafkaclient

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/config"

	"github.com/tierfs/tierfs/internal/human"
)

// krb5Conf has the parts of krb5.conf that locate a KDC. The library's own parser does not follow
// includes, refuses values that distributions ship, and panics on a nested block.
type krb5Conf struct {
	path         string // for messages
	defaultRealm string
	lookupKDC    string              // dns_lookup_kdc
	kdcs         map[string][]string // by realm
	realms       map[string]string   // by host or domain
}

// maxIncludeDepth ends a cycle of includes.
const maxIncludeDepth = 5

// includedName matches the files that includedir reads.
var includedName = regexp.MustCompile(`^(?:[\w-]+|[^.].*\.conf)$`)

// readKrb5Conf reads the files in KRB5_CONFIG, or else /etc/krb5.conf if it exists.
func readKrb5Conf() (*krb5Conf, error) {
	chosen := os.Getenv("KRB5_CONFIG")
	c := &krb5Conf{path: cmp.Or(chosen, "/etc/krb5.conf"), kdcs: map[string][]string{}, realms: map[string]string{}}
	if _, err := os.Stat(c.path); chosen == "" && errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	for _, path := range filepath.SplitList(c.path) {
		if err := c.read(path, 0); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *krb5Conf) read(path string, depth int) error {
	if depth > maxIncludeDepth {
		return fmt.Errorf("%s is included in a cycle", path)
	}
	raw, err := readFile(path)
	if err != nil {
		return err
	}
	var blocks []string // the section, and the blocks that are open in it
	var previous string // the name on the previous line, which may be that of a block
	for line := range strings.Lines(human.Decode(raw)) {
		line, _, _ = strings.Cut(line, "#")
		line, _, _ = strings.Cut(line, ";")
		line = strings.TrimSpace(line)
		name, value, assigns := strings.Cut(line, "=")
		name = strings.TrimSpace(name)
		value = strings.Trim(value, " \t\"*")
		switch words := strings.Fields(line); {
		case line == "":
			continue
		case !assigns && (words[0] == "include" || words[0] == "includedir"):
			err = c.include(words[0], strings.TrimSpace(line[len(words[0]):]), depth+1)
		case line[0] == '[':
			blocks = []string{strings.Trim(line, "[]* \t")}
		case line[0] == '}':
			if len(blocks) > 1 {
				blocks = blocks[:len(blocks)-1]
			}
		case line == "{":
			blocks = append(blocks, previous)
		case value == "{":
			blocks = append(blocks, name)
		case strings.HasPrefix(value, "{"):
			if strings.HasSuffix(value, "}") && !slices.Equal(blocks, []string{"realms"}) {
				break // a complete block that is not a realm
			}
			err = fmt.Errorf("%s has text after the opening brace of a block; begin a new line there", path)
		case value != "":
			c.set(blocks, name, value)
		}
		if err != nil {
			return err
		}
		previous = name
	}
	return nil
}

func (c *krb5Conf) include(directive, path string, depth int) error {
	if directive == "include" {
		return c.read(path, depth)
	}
	files, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, f := range files {
		if f.IsDir() || !includedName.MatchString(f.Name()) {
			continue
		}
		if err := c.read(filepath.Join(path, f.Name()), depth); err != nil {
			return err
		}
	}
	return nil
}

// set records one setting. The first value of a setting takes precedence.
func (c *krb5Conf) set(blocks []string, name, value string) {
	switch where := strings.Join(blocks, " "); {
	case where == "libdefaults" && name == "default_realm":
		c.defaultRealm = cmp.Or(c.defaultRealm, value)
	case where == "libdefaults" && name == "dns_lookup_kdc":
		c.lookupKDC = cmp.Or(c.lookupKDC, strings.ToLower(value))
	case where == "domain_realm":
		name = strings.ToLower(name)
		c.realms[name] = cmp.Or(c.realms[name], value)
	case len(blocks) == 2 && blocks[0] == "realms" && name == "kdc":
		for address := range strings.FieldsSeq(strings.ReplaceAll(value, ",", " ")) {
			if _, _, err := net.SplitHostPort(address); err != nil {
				address = net.JoinHostPort(strings.Trim(address, "[]"), "88")
			}
			c.kdcs[blocks[1]] = append(c.kdcs[blocks[1]], address)
		}
	}
}

// forLibrary returns a configuration for one login, because the library shuffles the KDCs in place.
func (c *krb5Conf) forLibrary(keyTypes []int32) *config.Config {
	l := config.New()
	l.LibDefaults.DNSLookupKDC = !slices.Contains([]string{"false", "no", "n", "off", "nil", "0"}, c.lookupKDC)
	l.LibDefaults.UDPPreferenceLimit = 1 // only TCP, because the library truncates a large datagram
	l.LibDefaults.DefaultTktEnctypeIDs = keyTypes
	l.LibDefaults.DefaultTGSEnctypeIDs = aesTypes
	for name, realm := range c.realms {
		l.DomainRealm[name] = realm
		// The entry of a host also applies to the domain of that name, unless that has its own entry.
		domain := "." + strings.TrimPrefix(name, ".")
		l.DomainRealm[domain] = cmp.Or(c.realms[domain], realm)
	}
	for realm, kdcs := range c.kdcs {
		l.Realms = append(l.Realms, config.Realm{Realm: realm, KDC: slices.Clone(kdcs)})
	}
	return l
}
