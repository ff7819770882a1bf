package backing

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

// ErrLocation is the reason why a mount with the wrong bucket or prefix does not own its volume.
var ErrLocation = errors.New("the configured location differs from the volume's recorded location")

// Location is where a volume keeps its objects.
type Location struct {
	// URL names the store and the prefix. It is empty if the program that opened the volume gave none.
	URL    string `json:"url,omitempty"`
	Prefix string `json:"prefix"`
	// Shared is the key directory that contains the groups. It is empty while sharing is off.
	Shared string `json:"shared,omitempty"`
	// Heartbeats are the keys of the volume's heartbeats under the prefixes that it used before it
	// recorded a location. It still has objects there, so `tierfs gc` must find it in use there too.
	Heartbeats []string `json:"heartbeats,omitempty"`
}

// String names the location in messages.
func (l Location) String() string { return cmp.Or(l.URL, fmt.Sprintf("the prefix %q", l.Prefix)) }

// SameStore reports whether both locations have the same prefix and, if both have one, the same URL.
func (l Location) SameStore(other Location) bool {
	return l.Prefix == other.Prefix && agree(strings.TrimRight(l.URL, "/"), strings.TrimRight(other.URL, "/"))
}

// Accepts is like SameStore, but also accepts a directory store at another path, as a mount does.
func (l Location) Accepts(other Location) bool {
	remounted := l.IsDirectory() && other.IsDirectory() && l.Prefix == other.Prefix
	return remounted || l.SameStore(other)
}

// SameShared reports whether both locations have the same share prefix, or one has sharing off.
func (l Location) SameShared(other Location) bool { return agree(l.Shared, other.Shared) }

// agree reports whether two values are equal, or one is unknown.
func agree(a, b string) bool { return a == b || a == "" || b == "" }

// IsDirectory reports whether the store is a directory. Its path does not identify such a store,
// because its file system can be mounted anywhere.
func (l Location) IsDirectory() bool { return strings.HasPrefix(l.URL, "fs:") }

// ForkFile is the file in .tierfs with a [Fork]. It exists while a fork is unfinished.
const ForkFile = "fork"

// Fork is the decision to make a volume a clone at another location. It has all that is needed to
// repeat the remaining steps after a crash.
type Fork struct {
	Identity Identity  `json:"identity"` // of the clone
	Location Location  `json:"location"`
	Taken    time.Time `json:"taken"` // see [Housekeeping.Taken]
	// Nonces becomes [Epoch.Ours]. It contains the nonce of an owner object that the same disk
	// wrote at Location.
	Nonces []string `json:"nonces,omitempty"`
}

// These are further reasons, besides [ErrLocation], why a mount does not own its volume. The status
// has only the text of the reason, by which it chooses its advice.
var (
	ErrNameTaken    = errors.New("another volume has this name")
	ErrDiskReplaced = errors.New("it is the previous disk of this log directory") // comes with ErrNameTaken
	ErrOwnerMissing = errors.New("the owner object is missing")
)
