package kafka

import (
	"encoding/base64"
	"strings"
)

const (
	topicIDKey      = "topic_id:"
	topicFileHeader = "version: 0\n" + topicIDKey + " "
	idLength        = 22 // 16 bytes in base64
	base64URL       = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
)

// FormatID formats the id of a topic or a directory as Kafka's tools and files do.
func FormatID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// ParseID is the inverse of [FormatID]. For any other text, it returns zero and false.
func ParseID(text string) (id [16]byte, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(raw) != 16 {
		return id, false
	}
	return [16]byte(raw), true
}

// FormatTopicFile returns the content of a partition.metadata.
func FormatTopicFile(id string) []byte { return []byte(topicFileHeader + id) }

// TopicID returns the id in the content of a partition.metadata, or "".
func TopicID(content []byte) string {
	_, id, _ := strings.Cut(string(content), topicIDKey)
	return strings.TrimSpace(id)
}

// IntactTopicFile returns a partition.metadata without what was appended to it, or nil. Kafka writes no
// newline after the id, so only its length shows where it ends.
func IntactTopicFile(content []byte) []byte {
	id, hasHeader := strings.CutPrefix(strings.TrimSpace(string(content)), topicFileHeader)
	appended := len(id) > idLength
	id = id[:min(len(id), idLength)]

	switch {
	case !hasHeader || strings.Trim(id, base64URL) != "":
		return nil
	case appended:
		return FormatTopicFile(id)
	}
	return content
}
