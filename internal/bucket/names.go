package bucket

import (
	"regexp"
)

var (
	volumeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	// a Kafka cluster id may begin with - or _
	groupName = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]{0,62}$`)
)

// ValidName reports whether name is a valid volume name. A name has up to 63 letters, digits, '.',
// '_' and '-', and begins with a letter or digit. It becomes part of keys.
func ValidName(name string) bool { return volumeName.MatchString(name) }

// ValidGroup reports whether name is a valid name for a sharing group. It becomes part of keys.
func ValidGroup(name string) bool { return groupName.MatchString(name) }
