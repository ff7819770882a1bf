package backing

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/marker"
)

// A version of tierfs would quarantine markers that it does not understand, and a broker treats the
// resulting EIO as corruption. However, every version refuses a volume whose id has unknown digits.
// Before tierfs writes the first marker of a newer format, it therefore rewrites the id in
// .tierfs/volume with a different set of digits. It changes the file in place, because the inode
// identifies the disk. It replaces the id digit for digit, so that a torn write leaves an id with
// the same value.
//
// There are letters for four sets of digits. The versions above CloneFormat use its digits, and are
// recorded in .tierfs/format. A new feature therefore needs only a new constant.

// FormatVersion determines which versions of tierfs can serve a volume.
type FormatVersion int

const (
	// BaseFormat is supported by every version.
	BaseFormat FormatVersion = iota
	// FlagsFormat allows markers with flags, and message formats that a version limited to
	// BaseFormat cannot read.
	FlagsFormat
	// SharedFormat allows markers of shared objects.
	SharedFormat
	// CloneFormat is the format of a volume with [Identity.CloneOf]. A version that does not know
	// clones would let the volume upload into the original's group and delete objects there.
	CloneFormat
	// EncodedFormat allows markers of compressed and encrypted objects.
	EncodedFormat
	// AttachFormat allows registry entries with a [Registration.Shift]. A version that does not
	// know them would serve the objects' own leader epochs and producer ids.
	AttachFormat

	latestFormat = AttachFormat
)

// ErrNewerFormat reports a volume whose format version this version of tierfs does not know.
var ErrNewerFormat = errors.New("the volume was written by a later version of tierfs; use that version")

// formatFile is the content of .tierfs/format.
type formatFile struct {
	Version FormatVersion `json:"version"`
}

// digits contains the 16 digits of each format version. Too few letters are left for CloneFormat,
// so it shares half of its digits with SharedFormat. One digit from the other half is enough to
// identify it.
var digits = [...]string{"0123456789abcdef", "ghijklmnopqrstuv", "GHIJKLMNOPQRSTUV", "wxyzWXYZOPQRSTUV"}

// RequiredFormat returns the lowest format version that allows the marker rec.
func RequiredFormat(rec marker.Marker) FormatVersion {
	switch {
	case rec.Encoding != 0:
		return EncodedFormat
	case rec.Shared():
		return SharedFormat
	case rec.Flags != 0:
		return FlagsFormat
	}
	return BaseFormat
}

// RegistrationFormat returns the lowest format version that allows the registry entry r.
func RegistrationFormat(r storefmt.Registration) FormatVersion {
	if r.Shift != 0 {
		return AttachFormat
	}
	return BaseFormat
}

var (
	idField    = regexp.MustCompile(`"id"\s*:\s*"([0-9A-Za-z]{32})"`)
	volumeID   = regexp.MustCompile(`^[0-9A-Za-z]{32}$`)
	volumeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	// a Kafka cluster id may begin with - or _
	groupName = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]{0,62}$`)
)

// Identity is the content of .tierfs/volume, which identifies a volume.
type Identity struct {
	ID   string `json:"id"`   // 32 hex digits
	Name string `json:"name"` // part of keys; the id, unless a name was configured at the first mount
	// Shares is set if the volume was created by a version that shares objects by default.
	Shares bool `json:"shares,omitempty"`
	// CloneOf is the id of the volume that this one was cloned from: by a rehearsal, or by taking
	// ownership of a copied disk. A clone has its own logs. It is never a source for another
	// volume, and it shares no new upload. CloneOf is empty for an original.
	CloneOf string `json:"clone_of,omitempty"`
}

// UnmarshalJSON decodes an identity whose id is written in the digits of any format version.
func (id *Identity) UnmarshalJSON(b []byte) error {
	type plain Identity
	if err := json.Unmarshal(b, (*plain)(id)); err != nil {
		return err
	}
	id.ID, _ = plainID(id.ID)
	return nil
}

// HasNewerFormat reports whether the id is written in a format version that this version of tierfs
// does not know.
func (id Identity) HasNewerFormat() bool {
	return volumeID.MatchString(id.ID) && !id.Valid() && ValidName(id.Name)
}

// Valid reports whether the id and the name are well-formed.
func (id Identity) Valid() bool {
	_, err := hex.DecodeString(id.ID)
	return err == nil && len(id.ID) == 32 && ValidName(id.Name)
}

// ValidName reports whether name is a valid volume name. A name has up to 63 letters, digits, '.',
// '_' and '-', and begins with a letter or digit. It becomes part of keys.
func ValidName(name string) bool { return volumeName.MatchString(name) }

// ValidGroup reports whether name is a valid name for a sharing group. It becomes part of keys.
func ValidGroup(name string) bool { return groupName.MatchString(name) }

// plainID returns id in hex digits, and the highest format version among its digits. It returns a
// malformed id, or an id with unknown digits, unchanged.
func plainID(id string) (plain string, format FormatVersion) {
	if !volumeID.MatchString(id) {
		return id, BaseFormat
	}
	out := []byte(id)
	for i := range out {
		known := false
		for f, of := range digits {
			if value := strings.IndexByte(of, out[i]); value >= 0 {
				out[i] = digits[BaseFormat][value]
				format = max(format, FormatVersion(f))
				known = true
				break
			}
		}
		if !known {
			return id, BaseFormat
		}
	}
	return string(out), format
}

// withDigits converts an id from hex digits to the digits of a format version.
func withDigits(id string, format FormatVersion) string {
	to := digits[min(format, CloneFormat)]
	return strings.Map(func(r rune) rune { return rune(to[strings.IndexRune(digits[BaseFormat], r)]) }, id)
}

// ReadFormat returns the format version of the volume whose .tierfs is open as state. It fails
// with [ErrNewerFormat] if this version of tierfs does not know that version.
func ReadFormat(state int) (FormatVersion, error) {
	recorded, err := readFormatFile(state)
	if err != nil {
		return BaseFormat, err
	}
	b, err := durable.ReadFile(state, VolumeFile, maxFile)
	if err != nil {
		return BaseFormat, err
	}
	at := idField.FindSubmatch(b)
	if at == nil {
		return BaseFormat, nil
	}
	_, format := plainID(string(at[1]))
	if format < CloneFormat { // the identity may be from a backup, and then locks no version out
		return format, nil
	}
	return max(format, recorded), nil
}

// readFormatFile returns the version in .tierfs/format, or BaseFormat if there is no such file.
func readFormatFile(state int) (FormatVersion, error) {
	var file formatFile
	switch err := ReadState(state, FormatFile, &file, "restore it from a backup"); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return BaseFormat, err
	case file.Version > latestFormat:
		return BaseFormat, fmt.Errorf("%s/%s has version %d: %w", StateDir, FormatFile, file.Version, ErrNewerFormat)
	}
	return file.Version, nil
}

// RaiseFormat durably raises the volume's format version to at least format. From then on, versions
// of tierfs that do not know the format refuse the volume.
func RaiseFormat(state int, format FormatVersion) error {
	if err := raiseDigits(state, format); err != nil || format <= CloneFormat {
		return err
	}
	if recorded, err := readFormatFile(state); err != nil || recorded >= format {
		return err
	}
	return WriteJSON(state, FormatFile, formatFile{format})
}

// raiseDigits rewrites the volume's id in the digits of format, unless it has later ones.
func raiseDigits(state int, format FormatVersion) error {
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

// ReplaceIdentity atomically and durably replaces the identity of the volume whose .tierfs is open
// as state. The file gets a new inode.
func ReplaceIdentity(state int, id Identity, format FormatVersion) error {
	id.ID = withDigits(strings.ToLower(id.ID), format)
	return WriteJSON(state, VolumeFile, id)
}

// FormatRaised reports whether the volume whose .tierfs is open as state has a format version above
// [BaseFormat].
func FormatRaised(state int) (bool, error) {
	format, err := ReadFormat(state)
	return format > BaseFormat, err
}
