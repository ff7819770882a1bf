package backing

import (
	"encoding/hex"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
)

var volumeID = regexp.MustCompile(`^[0-9A-Za-z]{32}$`)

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
	id.ID = plainID(id.ID)
	return nil
}

// HasNewerFormat reports whether the id is written in a format version that this version of tierfs
// does not know.
func (id Identity) HasNewerFormat() bool {
	return volumeID.MatchString(id.ID) && !id.Valid() && bucket.ValidName(id.Name)
}

// Valid reports whether the id and the name are well-formed.
func (id Identity) Valid() bool {
	_, err := hex.DecodeString(id.ID)
	return err == nil && len(id.ID) == 32 && bucket.ValidName(id.Name)
}

// ReplaceIdentity atomically and durably replaces the identity of the volume whose .tierfs is open
// as state. The file gets a new inode.
func ReplaceIdentity(state int, id Identity) error {
	id.ID = withCurrentDigits(strings.ToLower(id.ID))
	return WriteJSON(state, VolumeFile, id)
}
