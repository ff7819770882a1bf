package kafka

import "github.com/tierfs/tierfs/internal/human"

const maxTopicName = 249 // Topic.MAX_NAME_LENGTH

// ValidPartition reports whether s is a non-negative int32.
func ValidPartition(s string) bool {
	const highest = "2147483647"
	return human.IsDecimal(s) && (len(s) < len(highest) || (len(s) == len(highest) && s <= highest))
}

// ValidTopic reports whether s is a legal topic name (Topic.validate).
func ValidTopic(s string) bool {
	if s == "" || s == "." || s == ".." || len(s) > maxTopicName {
		return false
	}
	for i := range len(s) {
		c := s[i]
		letter := 'a' <= c|0x20 && c|0x20 <= 'z'
		if !letter && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return false
		}
	}
	return true
}
