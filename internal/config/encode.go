package config

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// bytesMark is the prefix of an encoded string that is not valid UTF-8, such as a path. The
// string's bytes follow in hexadecimal.
const bytesMark = "\x00bytes:"

// decoded reverses the encoding of a string by Encode.
func decoded(s string) string {
	if digits, ok := strings.CutPrefix(s, bytesMark); ok {
		if b, err := hex.DecodeString(digits); err == nil {
			return string(b)
		}
	}
	return s
}

// Encode returns every setting that differs from its default, including secrets, in the file format
// that Load reads. An older version can read the result if no newer setting is in use. The result
// is meant for a process's private memory, and must never be stored where other users can read it.
func (c *Config) Encode() []byte {
	var out strings.Builder
	defaults := Default().keys()
	for i, k := range c.keys() {
		differs := k.path != topicPath && !reflect.DeepEqual(k.field.Interface(), defaults[i].field.Interface())
		isExplicit := k.path == backupEnabledPath && !c.BackupUnset()
		if differs || isExplicit {
			value := k.quoted()
			if s, ok := k.field.Interface().(string); ok && !utf8.ValidString(s) { // TOML requires UTF-8
				value = strconv.Quote(bytesMark + hex.EncodeToString([]byte(s)))
			}
			fmt.Fprintf(&out, "%s = %s\n", k.path, value)
		}
	}
	for i := range c.Retention.Topic {
		fmt.Fprintf(&out, "[[%s]]\n", topicPath)
		for _, k := range c.entryKeys(i) {
			fmt.Fprintf(&out, "%s = %s\n", k.path, k.quoted())
		}
	}
	return []byte(out.String())
}

// entryKeys returns the keys of the i-th topic rule, except those that the rule inherits. An inherited
// value can have another meaning than the same value in the rule, and an older version may not know
// its key.
func (c *Config) entryKeys(i int) (keys []key) {
	defaults := c.defaultRule()
	defaults.Name = ""
	inherited := fields("", reflect.ValueOf(&defaults).Elem())
	for n, k := range fields("", reflect.ValueOf(&c.Retention.Topic[i]).Elem()) {
		origin := c.Origin(fmt.Sprintf("%s.%d.%s", topicPath, i, k.path))
		if !k.field.Equal(inherited[n].field) || origin.Source != FromDefault {
			keys = append(keys, k)
		}
	}
	return keys
}
