package bucket

import (
	"encoding/json"
	"time"
)

// Owner is the content of the owner object, whose key is [OwnerKey]. Versions that do not write
// heartbeats know only the first five fields.
type Owner struct {
	Volume   string `json:"volume"` // the volume's id
	Instance string `json:"instance"`
	Epoch    uint64 `json:"epoch"`
	Nonce    string `json:"nonce"`
	Broker   string `json:"broker,omitempty"` // the broker's name for itself, for messages
	// WritesHeartbeats is set if the mount that made this claim writes a [Heartbeat].
	WritesHeartbeats bool `json:"signs,omitempty"`
	// CloneOf is [Identity.CloneOf].
	CloneOf string `json:"clone_of,omitempty"`
	Fingerprint
}

// Fingerprint identifies the host and the disk of a backing directory at the time of a claim. A
// field is empty if the host does not provide it, or if the claiming version did not record it.
type Fingerprint struct {
	Disk     string `json:"disk,omitempty"`     // the file system's UUID
	Device   string `json:"device,omitempty"`   // device number as major:minor, which may change at a reboot
	Boot     string `json:"boot,omitempty"`     // the host's boot id, which changes at each boot
	Hardware string `json:"hardware,omitempty"` // digest of the host's hardware UUID
}

// ParseOwner parses the content of an owner object, which must be exactly one JSON object.
func ParseOwner(b []byte) (Owner, error) {
	var o Owner
	err := json.Unmarshal(b, &o)
	return o, err
}

// MaxOwnerSize is an upper bound on the size of an owner object or a heartbeat, in bytes. A larger
// object is not read.
const MaxOwnerSize = 64 << 10

// HeartbeatTimeout is how long the owner of a volume counts as running after its last heartbeat, by
// the store's clock.
const HeartbeatTimeout = 15 * time.Minute

// Heartbeat is the content of a heartbeat object, whose key is [HeartbeatKey]. The time of a
// heartbeat is the object's modification time, by the store's clock.
type Heartbeat struct {
	Volume   string `json:"volume"` // the volume's id
	Instance string `json:"instance"`
	Epoch    uint64 `json:"epoch"`
	Nonce    string `json:"nonce"`
	// Serial is the value of [Epoch.Serial] when the heartbeat was written.
	Serial uint64 `json:"serial,omitempty"`
	// Unmounted marks the last heartbeat of a mount that ended cleanly: the volume is not in use,
	// however recent the heartbeat is.
	Unmounted bool `json:"unmounted,omitempty"`
}
