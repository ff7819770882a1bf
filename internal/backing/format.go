package backing

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// A version of tierfs would quarantine markers that it does not understand, and a broker treats the
// resulting EIO as corruption. Each version therefore refuses a volume whose .tierfs/format has a
// higher number than it knows, or whose id has unknown digits. The digits stop the versions that
// are older than that file. A new feature needs only a higher formatVersion.
const (
	formatVersion = 5
	currentDigits = "wxyzWXYZOPQRSTUV"
	hexDigits     = "0123456789abcdef"
	// allDigits has the 16 digits of each format. A digit that occurs twice has the same value.
	allDigits = hexDigits + "ghijklmnopqrstuv" + "GHIJKLMNOPQRSTUV" + currentDigits
)

// ErrNewerFormat reports a volume whose format version this version of tierfs does not know.
var ErrNewerFormat = errors.New("the volume was written by a later version of tierfs; use that version")

var idField = regexp.MustCompile(`"id"\s*:\s*"([0-9A-Za-z]{32})"`)

// formatFile is the content of .tierfs/format.
type formatFile struct {
	Version int `json:"version"`
}

// ReadFormat returns the version in .tierfs/format, or 0 if there is no such file. It fails with
// [ErrNewerFormat] if this version of tierfs does not know that version.
func ReadFormat(state int) (int, error) {
	var file formatFile
	err := ReadState(state, FormatFile, &file, "restore it from a backup")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	if file.Version > formatVersion {
		return 0, fmt.Errorf("%s/%s has version %d: %w", StateDir, FormatFile, file.Version, ErrNewerFormat)
	}
	return file.Version, nil
}

// CheckFormat returns why .tierfs/format cannot be read, or nil.
func (s *State) CheckFormat() error { return s.ReadJSON(FormatFile, new(formatFile)) }

// RaiseFormat durably gives the current format to the volume whose .tierfs is open as state. It
// writes nothing if the volume has that format.
func RaiseFormat(state int) error {
	version, err := ReadFormat(state)
	if err != nil {
		return err
	}
	if err := raiseDigits(state); err != nil {
		return err
	}
	if version == formatVersion {
		return nil
	}
	return WriteJSON(state, FormatFile, formatFile{formatVersion})
}

// raiseDigits rewrites the volume's id in the current digits. It changes the file in place, because
// the inode identifies the disk. A torn write leaves an id with the same value.
func raiseDigits(state int) error {
	b, err := durable.ReadFile(state, VolumeFile, maxFile)
	if err != nil {
		return err
	}
	at := idField.FindSubmatchIndex(b)
	if at == nil {
		return fmt.Errorf("%s/%s no longer has a volume ID; restore it from a backup", StateDir, VolumeFile)
	}
	stored := string(b[at[2]:at[3]])
	plain := plainID(stored)
	if _, err := hex.DecodeString(plain); err != nil {
		return fmt.Errorf("%s/%s has an unrecognized volume ID; restore it from a backup", StateDir, VolumeFile)
	}
	raised := withCurrentDigits(plain)
	if raised == stored {
		return nil
	}

	fd, err := linux.Open(state, VolumeFile, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if _, err := linux.Writer(fd).WriteAt([]byte(raised), int64(at[2])); err != nil {
		return linux.PathError("write", StateDir+"/"+VolumeFile, err)
	}
	return linux.PathError("fsync", StateDir+"/"+VolumeFile, unix.Fsync(fd))
}

// plainID returns id in hex digits. It returns a malformed id, or an id with unknown digits, unchanged.
func plainID(id string) string {
	if !volumeID.MatchString(id) {
		return id
	}
	plain := []byte(id)
	for i, digit := range plain {
		at := strings.IndexByte(allDigits, digit)
		if at < 0 {
			return id
		}
		plain[i] = hexDigits[at%len(hexDigits)]
	}
	return string(plain)
}

// withCurrentDigits converts an id from hex digits.
func withCurrentDigits(id string) string {
	return strings.Map(func(r rune) rune { return rune(currentDigits[strings.IndexRune(hexDigits, r)]) }, id)
}
