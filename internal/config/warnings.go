package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// smallestSegment is a size below that of any realistic segment.
const smallestSegment = MiB

// thousands matches a number whose decimal point may have been meant as a thousands separator.
var thousands = regexp.MustCompile(`^\s*[1-9]\d{0,2}\.\d{3}(\D*)$`)

// warning returns a warning if the value is valid but looks like a mistake, and nil otherwise.
func (k key) warning(written string) *Error {
	value := k.field.Interface()
	size, isSize := value.(Bytes)
	switch value.(type) {
	case Bytes, Rate, Duration:
		if found := thousands.FindStringSubmatch(written); found != nil {
			whole := strings.Replace(strings.TrimSpace(written), ".", "", 1)
			return &Error{Key: k.path, Value: fmt.Sprintf("%q", written), Problem: fmt.Sprintf("is %v", value), Remedy: fmt.Sprintf("write %q if you mean that", whole)}
		}
	}
	if on, err := parseBool(written); k.path == "store.share" && err == nil && written != "off" {
		remedy := map[bool]string{true: `write "auto" to turn sharing on`, false: `write "off" to turn sharing off`}[on]
		return &Error{Key: k.path, Value: fmt.Sprintf("%q", written), Problem: "is the name of a group that shares objects", Remedy: remedy}
	}
	tooSmall := size > 0 && size < smallestSegment
	lacksUnit := strings.Trim(written, " _0123456789") == ""
	if isSize && strings.HasSuffix(k.path, "local_retention_size") && tooSmall && lacksUnit {
		return &Error{
			Key: k.path, Value: written, Problem: fmt.Sprintf("is %d bytes, which is smaller than any segment", size),
			Remedy: fmt.Sprintf(`write "%d GiB" if you mean that, or "0" to evict every evictable segment`, size),
		}
	}
	return nil
}

// Warnings returns warnings about settings that are valid but look like mistakes. Each warning is one
// line, like any [Error].
func (c *Config) Warnings() []*Error {
	var list []*Error
	for _, path := range slices.Sorted(maps.Keys(c.warnings)) {
		list = append(list, c.warnings[path])
	}
	for i, t := range c.Retention.Topic {
		path := fmt.Sprintf("%s.%d.name", topicPath, i)
		e := &Error{Where: c.Origin(path).Where, Key: path, Value: fmt.Sprintf("%q", t.Name), Problem: "has no effect"}
		if strings.Contains(t.Name, ",") {
			e.Problem = "is a single topic name that contains a comma"
			e.Remedy = "write a rule for each topic"
			list = append(list, e)
			continue
		}
		for _, before := range c.Retention.Topic[:i] {
			if covers(before.Name, t.Name) {
				e.Remedy = fmt.Sprintf("put it before the rule for %q, which matches the same topics", before.Name)
				list = append(list, e)
				break
			}
		}
	}
	return list
}

// covers reports whether the pattern general matches every name that special matches.
func covers(general, special string) bool {
	return match(general, special, func(g, s byte) bool { return g == s || (g == '?' && s != '*') })
}
