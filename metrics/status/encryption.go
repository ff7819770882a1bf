package status

import "time"

// Encryption is the state of client-side encryption.
type Encryption struct {
	// State is "on", "decrypt_only" or "off". It stays "on" while the key is missing or wrong.
	State string `json:"state"`
	// Key is the public half of the store key for new objects. It is empty while there is none.
	Key string `json:"key,omitempty"`
	// Error says which key is missing or wrong, and Since when that began, if it is known.
	Error string    `json:"error,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Warning describes a mismatch between the settings and the store's keys, with its fix.
	Warning string `json:"warning,omitempty"`
	// NoRecoveryKey is set if only one identity opens Key.
	NoRecoveryKey bool `json:"no_recovery_key,omitempty"`

	Data *EncryptedData `json:"data,omitempty"`
}

// EncryptedData describes the uploaded and remote segments whose objects are encrypted, including
// those of deleted topics that are still kept.
type EncryptedData struct {
	Segments int64 `json:"segments"`
	Bytes    int64 `json:"bytes"` // as the broker sees them
	// Keys lists the store keys that the volume knows. Each of the segments needs one of them.
	Keys []string `json:"keys"`
}
