package config

import (
	"cmp"
	"strings"
	"unicode"
)

// cleanPasted removes what a clipboard, a Kubernetes Secret or an environment file leaves around a
// name, an address or a key. Paths and prefixes may have any character, and stay unchanged.
func cleanPasted(path, value string) string {
	switch path[strings.LastIndexByte(path, '.')+1:] {
	case "secret_key": // a password may begin and end with a quote
		return trimInvisible(value)
	case "endpoint", "bucket", "container":
		return cmp.Or(strings.TrimRight(unquote(value), "/"), value) // an empty endpoint would select the provider's
	case "access_key", "account", "account_key", "bootstrap_servers", "proxy", "region", "role_arn":
		return unquote(value)
	}
	return value
}

// trimInvisible removes white space, zero-width spaces and byte-order marks from both ends.
func trimInvisible(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// unquote is like trimInvisible, and also removes one pair of quotes around the whole text.
func unquote(s string) string {
	s = trimInvisible(s)
	for _, quote := range []string{`"`, "'"} {
		if parts := strings.Split(s, quote); len(parts) == 3 && parts[0]+parts[2] == "" {
			return trimInvisible(parts[1])
		}
	}
	return s
}
