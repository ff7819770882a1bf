package source

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// An earlier version would quarantine the records that it does not know, and a broker takes the EIO of their reads for corruption.
// It refuses a volume whose id has digits that it does not know. So before the first such record the id in .tierfs/volume is
// written with other digits. The file is changed in place, because its inode is part of the instance, and digit for digit, so that a
// crash in the middle of it leaves an id that still says the same.

// FormatVersion says which versions can serve a volume: those that know the digits of its id.
type FormatVersion int

const (
	// BaseFormat is served by every version.
	BaseFormat FormatVersion = iota
	// FlagsFormat has records with flags, and message formats that the first release cannot read.
	FlagsFormat
	// SharedFormat has records of objects that belong to several volumes.
	SharedFormat
	// CloneFormat is that of a volume with [Identity.CloneOf]. The released versions would let it
	// upload into the original's group and delete objects there.
	CloneFormat
)

// digits are those of each form, by their value. Too few letters are left for CloneFormat, so it
// shares half of its digits with SharedFormat; one of the others in an id is enough.
var digits = [...]string{"0123456789abcdef", "ghijklmnopqrstuv", "GHIJKLMNOPQRSTUV", "wxyzWXYZOPQRSTUV"}

// RequiredFormat returns the first form in which a volume may have the record.
func RequiredFormat(rec marker.Record) FormatVersion {
	switch {
	case rec.Shared():
		return SharedFormat
	case rec.Flags != 0:
		return FlagsFormat
	}
	return BaseFormat
}

var (
	idField    = regexp.MustCompile(`"id"\s*:\s*"([0-9A-Za-z]{32})"`)
	volumeID   = regexp.MustCompile(`^[0-9A-Za-z]{32}$`)
	volumeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	groupName  = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]{0,62}$`) // ids of Kafka's clusters may begin with any of these
)

// Identity is who a volume is.
type Identity struct {
	ID   string `json:"id"`   // 32 hex digits
	Name string `json:"name"` // in keys; the id unless a name was configured at the first mount
	// Shares: the volume was made by a version that shares objects unless the settings say otherwise.
	Shares bool `json:"shares,omitempty"`
	// CloneOf is the id of the volume that this one was cloned from: by a drill, or by taking
	// ownership of a copied disk. A clone is a separate history. It is never a source for another
	// volume, and it shares no new upload. Empty: the volume is an original.
	CloneOf string `json:"clone_of,omitempty"`
}

// UnmarshalJSON reads an identity whose id has digits of any form.
func (id *Identity) UnmarshalJSON(b []byte) error {
	type plain Identity
	if err := json.Unmarshal(b, (*plain)(id)); err != nil {
		return err
	}
	id.ID, _ = plainID(id.ID)
	return nil
}

// HasNewerFormat reports whether a later version has written the id, in a form that this one does not know.
func (id Identity) HasNewerFormat() bool {
	return volumeID.MatchString(id.ID) && !id.Valid() && ValidName(id.Name)
}

// Valid reports whether a volume can have this identity.
func (id Identity) Valid() bool {
	_, err := hex.DecodeString(id.ID)
	return err == nil && len(id.ID) == 32 && ValidName(id.Name)
}

// ValidName reports whether a volume may be called so: up to 63 letters, digits,
// '.', '_' and '-', a letter or digit first. The name is a part of keys.
func ValidName(name string) bool { return volumeName.MatchString(name) }

// ValidGroup reports whether volumes that share objects may be called so. The name is a part of keys, too.
func ValidGroup(name string) bool { return groupName.MatchString(name) }

// plainID returns the hex digits of an id, and the latest form of them. What is no id, or has other digits, stays as it is.
func plainID(id string) (plain string, format FormatVersion) {
	if !volumeID.MatchString(id) {
		return id, BaseFormat
	}
	out := []byte(id)
	for i := range out {
		known := false
		for f, of := range digits {
			if value := strings.IndexByte(of, out[i]); value >= 0 {
				out[i], format, known = digits[BaseFormat][value], max(format, FormatVersion(f)), true
				break
			}
		}
		if !known {
			return id, BaseFormat
		}
	}
	return string(out), format
}

// withDigits writes an id of hex digits in another form.
func withDigits(id string, format FormatVersion) string {
	return strings.Map(func(r rune) rune { return rune(digits[format][strings.IndexRune(digits[BaseFormat], r)]) }, id)
}

// ReadFormat returns the form of the volume whose .tierfs is open as state.
func ReadFormat(state int) (FormatVersion, error) {
	b, err := durable.ReadFile(state, VolumeFile, maxFile)
	if err != nil {
		return BaseFormat, err
	}
	at := idField.FindSubmatch(b)
	if at == nil {
		return BaseFormat, nil
	}
	_, format := plainID(string(at[1]))
	return format, nil
}

// RaiseFormat gives the volume a form, durably, unless it has a later one. Versions that do not know the form refuse the volume from then on.
func RaiseFormat(state int, format FormatVersion) error {
	b, err := durable.ReadFile(state, VolumeFile, maxFile)
	if err != nil {
		return err
	}
	at := idField.FindSubmatchIndex(b)
	if at == nil {
		return fmt.Errorf("%s/%s no longer has a volume ID; restore it from a backup", StateDir, VolumeFile)
	}
	plain, now := plainID(string(b[at[2]:at[3]]))
	if _, err := hex.DecodeString(plain); err != nil {
		return fmt.Errorf("%s/%s has an unrecognized volume ID; restore it from a backup", StateDir, VolumeFile)
	}
	fd, err := sys.Open(state, VolumeFile, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if _, err := sys.Writer(fd).WriteAt([]byte(withDigits(plain, max(format, now))), int64(at[2])); err != nil {
		return sys.PathError("write", StateDir+"/"+VolumeFile, err)
	}
	return sys.PathError("fsync", StateDir+"/"+VolumeFile, unix.Fsync(fd))
}

// ReplaceIdentity gives the volume whose .tierfs is open as state another identity, atomically and
// durably. The file gets a new inode.
func ReplaceIdentity(state int, id Identity, format FormatVersion) error {
	id.ID = withDigits(strings.ToLower(id.ID), format)
	return WriteJSON(state, VolumeFile, id)
}

// FormatRaised reports whether the first released version refuses the volume whose .tierfs is open as state.
func FormatRaised(state int) (bool, error) {
	format, err := ReadFormat(state)
	return format > BaseFormat, err
}
