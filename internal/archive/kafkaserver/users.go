package kafkaserver

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tierfs/tierfs/internal/archive/topicfilter"
)

// maxCredentials is the size of a user's name and password together. A login has only a few more bytes.
const maxCredentials = 400

// notInGlob matches a character that is neither a wildcard nor valid in the name of a Kafka topic.
var notInGlob = regexp.MustCompile(`[^a-zA-Z0-9._*?-]`)

// Users are those who may connect, by name.
type Users map[string]user

type user struct {
	password [sha256.Size]byte // hashed, so that comparisons take the same time for all lengths
	topics   topicfilter.Filter
}

// ParseUsers parses lines of the form `NAME PASSWORD GLOB...`. It skips empty lines, and those that begin
// with #. An error never contains a part of a line.
func ParseUsers(text string) (Users, error) {
	users := Users{}
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}

		_, repeated := users[fields[0]]
		switch {
		case len(fields) < 3 || !utf8.ValidString(line):
			return nil, fmt.Errorf("line %d is not NAME PASSWORD GLOB...; the glob * selects all topics", i+1)
		case len(fields[0])+len(fields[1]) > maxCredentials:
			return nil, fmt.Errorf("the name and the password in line %d have more than %d bytes", i+1, maxCredentials)
		case strings.Contains(strings.Join(fields[2:], ""), "#"): // its words would select topics
			return nil, fmt.Errorf("line %d ends with a comment; put it on a line of its own", i+1)
		case beginsQuoted(fields[1:]):
			return nil, fmt.Errorf("the password in line %d is in quotes; remove them, and use a password without spaces", i+1)
		case notInGlob.MatchString(strings.Join(fields[2:], "")):
			return nil, fmt.Errorf("a glob in line %d has a character that no topic name has; "+
				"separate globs with spaces, and use only letters, digits and . _ - * ? without quotes or commas", i+1)
		case repeated:
			return nil, fmt.Errorf("line %d repeats a user", i+1)
		}
		users[fields[0]] = user{sha256.Sum256([]byte(fields[1])), fields[2:]}
	}

	if len(users) == 0 {
		return nil, errors.New("the file has no user")
	}
	return users, nil
}

// beginsQuoted reports whether the first field opens a quote that it or a later field closes.
func beginsQuoted(fields []string) bool {
	quote := fields[0][:1]
	closes := func(field string) bool { return strings.HasSuffix(field, quote) }
	return strings.ContainsAny(quote, `"'`) && slices.ContainsFunc(fields, closes)
}

// WithoutTopics returns the sorted names of the users who may read none of some topics.
func (u Users) WithoutTopics(topics []string) (names []string) {
	for name, one := range u {
		if !slices.ContainsFunc(topics, one.topics.Match) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (u Users) authenticate(name, password string) bool {
	known, exists := u[name]
	given := sha256.Sum256([]byte(password))
	return subtle.ConstantTimeCompare(given[:], known.password[:]) == 1 && exists
}
