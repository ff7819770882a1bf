package kafkaconn

import "encoding/base64"

// String returns the value of a nullable string in a response, or "" for null.
func String(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// TopicID formats the id of a topic as Kafka's tools and partition.metadata do.
func TopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }
