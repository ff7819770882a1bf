package form

// This file keeps released names working.

// Words is a released name.
//
// Deprecated: Use [ParseError].
func Words(body string) (reason, message string) {
	return ParseError(body)
}
