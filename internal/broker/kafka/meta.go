package kafka

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/tierfs/tierfs/internal/human"
)

// MetaFile identifies a log directory and its broker (MetaPropertiesEnsemble).
const MetaFile = "meta.properties"

// CleanShutdownFile is what a broker writes last at a clean shutdown. It removes the file when it loads its logs.
const CleanShutdownFile = ".kafka_cleanshutdown"

// ParseMeta returns the entries of Kafka's meta.properties. A file that Kafka cannot load has none.
func ParseMeta(content []byte) map[string]string {
	meta, _ := human.ParseProperties(human.DecodeLatin1(content))
	for key, value := range meta {
		meta[key] = strings.TrimSpace(value)
	}
	return meta
}

// ReadMeta is [ParseMeta] for the file in a log directory. A missing or unreadable file has no entries.
func ReadMeta(read func(name string) ([]byte, error)) map[string]string {
	content, err := read(MetaFile)
	if err != nil {
		return nil
	}
	return ParseMeta(content)
}

// DescribeBroker returns the entries of a log directory's meta.properties as words of the form key=value,
// for messages and for a volume's owner object.
func DescribeBroker(read func(name string) ([]byte, error)) string {
	meta := ReadMeta(read)
	var words []string
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		if word := key + "=" + meta[key]; meta[key] != "" && !strings.ContainsFunc(word, unicode.IsSpace) {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

// ParseDescription is the inverse of [DescribeBroker]. It skips other words: up to 0.9.0, a description had
// the file's comments too.
func ParseDescription(description string) map[string]string {
	meta := map[string]string{}
	for word := range strings.FieldsSeq(description) {
		if key, value, ok := strings.Cut(word, "="); ok {
			meta[key] = value
		}
	}
	return meta
}
