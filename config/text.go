package config

import "strings"

// Text decodes a file that a user has saved, as UTF-16 if it has that byte-order mark.
func Text(file []byte) string { return strings.TrimPrefix(utf8Of(file), "\ufeff") }
