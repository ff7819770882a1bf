package kafkaapi

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/crypto/bcrypt"

	"github.com/tierfs/tierfs/internal/config"
)

// maxCredentials is the size of a user's name and password together. A login has only a few more bytes.
const maxCredentials = 400

// maxRejected is the number of wrong passwords that are remembered for a user.
const maxRejected = 64

// notInGlob matches a character that is neither a wildcard nor valid in the name of a Kafka topic.
var notInGlob = regexp.MustCompile(`[^a-zA-Z0-9._*?-]`)

// hashPrefix matches the beginning of a hash from htpasswd, and bcryptHash a whole one of -B.
var (
	hashPrefix = regexp.MustCompile(`^\$(2[abxy]|apr1)\$`)
	bcryptHash = regexp.MustCompile(`^\$2[aby]\$(0[4-9]|1[0-7])\$[./A-Za-z0-9]{53}$`)
)

// Users are those who may connect, by name.
type Users map[string]*user

type user struct {
	password string // as the file has it
	isHashed bool
	topics   config.TopicFilter

	// accepted is the SHA-256 of the right password, so that comparisons take the same time for all
	// lengths. For a hash it is nil until the first login, and spares the later ones bcrypt.
	accepted []byte
	// rejected has the SHA-256 of wrong passwords, so that clients with an old one cost one bcrypt in all.
	rejected map[[sha256.Size]byte]bool
	// hashing has a value during a login. It guards the two fields above, so the logins of a user take
	// only one core.
	hashing chan struct{}
}

func newUser(password string, topics config.TopicFilter) *user {
	u := &user{password: password, isHashed: bcryptHash.MatchString(password), topics: topics}
	u.rejected, u.hashing = map[[sha256.Size]byte]bool{}, make(chan struct{}, 1)
	if !u.isHashed {
		sum := sha256.Sum256([]byte(password))
		u.accepted = sum[:]
	}
	return u
}

// mayRead returns false for nil.
func (u *user) mayRead(topic string) bool { return u != nil && u.topics.Match(topic) }

// hasPasswordOf returns false if either user is nil.
func (u *user) hasPasswordOf(other *user) bool {
	return u != nil && other != nil && u.password == other.password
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
		_, afterColon, _ := strings.Cut(fields[0], ":")
		switch {
		case hashPrefix.MatchString(afterColon): // the first glob would become the password
			return nil, fmt.Errorf("line %d has a colon between the name and the hash; replace it with a space", i+1)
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
		case hashPrefix.MatchString(fields[1]) && !bcryptHash.MatchString(fields[1]):
			return nil, fmt.Errorf("the password in line %d is not a whole bcrypt hash; use what `htpasswd -nB NAME` prints after the colon", i+1)
		case repeated:
			return nil, fmt.Errorf("line %d repeats a user", i+1)
		}
		users[fields[0]] = newUser(fields[1], fields[2:])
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

// UnmatchedGlobs returns the positions, from 1 on, of a user's globs that match none of some
// topics. The globs themselves may be words of a passphrase.
func (u Users) UnmatchedGlobs(name string, topics []string) (positions []int) {
	for i, glob := range u[name].topics {
		if !slices.ContainsFunc(topics, config.TopicFilter{glob}.Match) {
			positions = append(positions, i+1)
		}
	}
	return positions
}

// HasPlainPasswords reports whether a password is not a hash.
func (u Users) HasPlainPasswords() bool {
	for _, one := range u {
		if !one.isHashed {
			return true
		}
	}
	return false
}

// authenticate returns false if ctx ends while it waits for the user's other logins.
func (u Users) authenticate(ctx context.Context, name, password string) bool {
	known := u[name]
	if known == nil {
		return false
	}
	select {
	case known.hashing <- struct{}{}:
		defer func() { <-known.hashing }()
	case <-ctx.Done():
		return false
	}

	given := sha256.Sum256([]byte(password))
	if known.accepted == nil && !known.rejected[given] {
		if len(known.rejected) >= maxRejected {
			clear(known.rejected)
		}
		if bcrypt.CompareHashAndPassword([]byte(known.password), []byte(password)) == nil {
			known.accepted = given[:]
		} else {
			known.rejected[given] = true
		}
	}
	return subtle.ConstantTimeCompare(given[:], known.accepted) == 1
}
