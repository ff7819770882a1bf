package kafkaclient

// String returns the value of a nullable string in a response, or "" for null.
func String(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
