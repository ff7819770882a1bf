package config

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"
)

// Line is one setting as `tierfs config` shows it.
type Line struct {
	Path   string
	Value  string // in the file's syntax; "***" for a secret that is set
	Origin Origin
}

// Lines lists all settings, with each entry of retention.topic expanded.
func (c *Config) Lines() []Line {
	var lines []Line
	keys := c.keys()
	for _, k := range keys {
		if k.path != topicPath {
			lines = append(lines, Line{k.path, k.shown(k.quoted()), c.Origin(k.path)})
			continue
		}
		for i, rule := range c.Retention.Topic {
			rule.Compression = cmp.Or(rule.Compression, c.Store.Compression)
			prefix := fmt.Sprintf("%s.%d.", topicPath, i)
			for _, k := range fields(prefix, reflect.ValueOf(&rule).Elem()) {
				lines = append(lines, Line{k.path, k.quoted(), c.Origin(k.path)})
			}
		}
	}
	return lines
}

// Origin returns the origin of a key's value.
func (c *Config) Origin(path string) Origin {
	if o, ok := c.origins[path]; ok {
		return o
	}
	return Origin{Source: FromDefault}
}

// quoted formats the field's value in the file's syntax.
func (k key) quoted() string {
	switch v := k.field.Interface().(type) {
	case bool, int, Price:
		return k.text()
	case Count:
		if v != CountAuto {
			return k.text()
		}
	case []string:
		s := ""
		for i, item := range v {
			if i > 0 {
				s += ", "
			}
			s += strconv.Quote(item)
		}
		return "[" + s + "]"
	}
	return strconv.Quote(k.text())
}

// Key describes one setting for a command line.
type Key struct {
	Path    string // "cache.chunk_size"
	Flag    string // "cache-chunk-size"
	Env     string // "TIERFS_CACHE_CHUNK_SIZE"
	Default string
	Bool    bool // a flag without a value means true
	Secret  bool // must not be passed on a command line, which other users can see
	Help    string
}

// Keys lists all settings that take a single value.
func Keys() []Key {
	var list []Key
	for _, k := range Default().keys() {
		if k.path == topicPath {
			continue
		}
		_, isBool := k.field.Interface().(bool)
		list = append(list, Key{k.path, k.flag(), k.env(), k.text(), isBool, k.secret == "whole", k.help})
	}
	return list
}
