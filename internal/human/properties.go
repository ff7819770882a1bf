package human

import (
	"fmt"
	"regexp"

	"github.com/magiconair/properties"
)

// leadingSeparator matches a line without a key, which Java accepts. The library would quote the line's
// value in an error, and leak its lexer's goroutine.
var leadingSeparator = regexp.MustCompile(`(?m)^[ \t\f]*([=:])`)

// ParseProperties returns the entries of a file in the syntax of java.util.Properties. content is the
// result of [DecodeLatin1] or [Decode]. As in Java, ${...} is plain text.
func ParseProperties(content string) (map[string]string, error) {
	content = leadingSeparator.ReplaceAllString(content, `\$1`) + "\n" // Java accepts a final backslash

	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	parsed, err := loader.LoadBytes([]byte(content))
	if err != nil {
		return nil, fmt.Errorf(`%w; write a backslash as \\`, err)
	}
	return parsed.Map(), nil
}
