package source

import (
	"encoding/json"
	"time"
)

// Owner is the content of the owner object, whose key is [OwnerKey]. Versions before signs of life
// wrote the first five fields, and read no others.
type Owner struct {
	Volume   string `json:"volume"` // its id
	Instance string `json:"instance"`
	Epoch    uint64 `json:"epoch"`
	Nonce    string `json:"nonce"`
	Broker   string `json:"broker,omitempty"` // for people: what the broker calls itself
	// WritesHeartbeats: a mount that made this claim gives signs of life: see [Sign].
	WritesHeartbeats bool `json:"signs,omitempty"`
	// CloneOf is [Identity.CloneOf].
	CloneOf string `json:"clone_of,omitempty"`
	Fingerprint
}

// Fingerprint is where a source was when its volume was claimed. Each field is "" where the
// machine does not tell it, and in claims of versions that did not note it.
type Fingerprint struct {
	Disk     string `json:"disk,omitempty"`     // the file system's UUID
	Device   string `json:"device,omitempty"`   // its disk's number, major:minor, which a boot may change
	Boot     string `json:"boot,omitempty"`     // of the machine: another one after each boot
	Hardware string `json:"hardware,omitempty"` // a digest of the machine's own UUID
}

// ParseOwner reads the content of an owner object: one JSON object and nothing else.
func ParseOwner(b []byte) (Owner, error) {
	var o Owner
	err := json.Unmarshal(b, &o)
	return o, err
}

// MaxOwnerSize is more than any owner object or sign of life has, in bytes. A larger one is not read.
const MaxOwnerSize = 64 << 10

// HeartbeatTimeout is how long the owner of a volume counts as alive after its last sign of life, by the store's clock.
const HeartbeatTimeout = 15 * time.Minute

// Heartbeat is the content of a sign of life, whose key is [HeartbeatKey]. What counts is when the
// object was written, by the store's clock.
type Heartbeat struct {
	Volume   string `json:"volume"` // its id
	Instance string `json:"instance"`
	Epoch    uint64 `json:"epoch"`
	Nonce    string `json:"nonce"`
	// Serial is [Epoch.Serial] at the time of the sign.
	Serial uint64 `json:"serial,omitempty"`
	// Unmounted marks the last heartbeat of a mount that ended cleanly: the volume is not in use,
	// however recent the heartbeat is.
	Unmounted bool `json:"unmounted,omitempty"`
}
