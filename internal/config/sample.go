package config

import (
	"fmt"
	"strings"
)

// sampleWidth is the column at which the comments of a sample file wrap.
const sampleWidth = 100

const sampleHead = `# Settings of tierfs. Each setting is shown with its default. To change one, remove the leading #.
# Flags override environment variables, which override this file.
# "tierfs config" prints the effective settings and their origins.
# "tierfs reload" reads this file again while the broker runs.

# The store: fs:/dir, s3://bucket/prefix, gs://bucket/prefix or az://account/container/prefix.
# Further settings of the store follow, such as store.s3.endpoint for an S3-compatible store.
#store.url = "s3://my-bucket/kafka"
`

const sampleTopic = `

# Local retention can be set per topic. The first matching rule applies; omitted keys have defaults.
#[[retention.topic]]
#name = "orders-*"
#tiered_storage = true
#local_retention_age = "6 h"
#local_retention_size = "50 GiB"   # for the topic, divided among its partitions
`

// Sample returns a settings file that explains every setting. All settings are commented out, and
// show their defaults except for the store URL. Every line has the full name of its setting, so it
// can be copied on its own.
func Sample() []byte {
	var b strings.Builder
	b.WriteString(sampleHead)
	section := ""
	for _, k := range Default().keys() {
		if k.path == topicPath {
			continue
		}
		if next := parent(k.path); next != section {
			section = next
			b.WriteString("\n")
		}
		fmt.Fprintf(&b, "\n%s#%s = %s\n", comment(k.help), k.path, k.quoted())
	}
	b.WriteString(sampleTopic)
	return []byte(b.String())
}

// comment wraps text into lines that begin with "# ".
func comment(text string) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(text) {
		switch length := len([]rune(word)); {
		case column == 0:
			b.WriteString("# " + word)
			column = 2 + length
		case column+1+length > sampleWidth:
			b.WriteString("\n# " + word)
			column = 2 + length
		default:
			b.WriteString(" " + word)
			column += 1 + length
		}
	}
	return b.String() + "\n"
}
