package config

import (
	"fmt"
	"strings"
)

// lines maps each key of a file to its line number. It considers only table headers and the text
// before an equals sign, which is sufficient for a file that has parsed. A key that it misses gets
// the line of the enclosing table.
type lines map[string]int

// scanLines indexes a file. The tables of an array are numbered from 0: "retention.topic.0.name".
func scanLines(data string) lines {
	found := make(lines)
	count := make(map[string]int)
	table := ""
	number := 0
	for line := range strings.SplitSeq(data, "\n") {
		number++
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "[["):
			name := plainKey(strings.TrimPrefix(line, "[["))
			table = fmt.Sprintf("%s.%d", name, count[name])
			count[name]++
			found.add(table, number)
		case strings.HasPrefix(line, "["):
			table = plainKey(strings.TrimPrefix(line, "["))
			found.add(table, number)
		default:
			left, _, ok := strings.Cut(line, "=")
			if name := plainKey(left); ok && table == "" {
				found.add(name, number)
			} else if ok {
				found.add(table+"."+name, number)
			}
		}
	}
	return found
}

func (l lines) add(path string, number int) {
	if _, ok := l[path]; !ok {
		l[path] = number
	}
}

// plainKey strips quotes, spaces and a closing bracket from a key.
func plainKey(s string) string {
	s, _, _ = strings.Cut(s, "]")
	parts := strings.Split(s, ".")
	for i, p := range parts {
		parts[i] = strings.Trim(strings.TrimSpace(p), `"'`)
	}
	return strings.Join(parts, ".")
}

// of returns the line of path, or else the first line of a key inside path, or else the line of the
// nearest enclosing table, or else 0.
func (l lines) of(path string) int {
	if l[path] == 0 {
		first := 0
		for name, n := range l {
			if strings.HasPrefix(name, path+".") && (first == 0 || n < first) {
				first = n
			}
		}
		if first > 0 {
			return first
		}
	}
	for ; path != ""; path = parent(path) {
		if n, ok := l[path]; ok {
			return n
		}
	}
	return 0
}
