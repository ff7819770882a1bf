package codec

import (
	"filippo.io/age"
)

// IsRecipient reports whether s is an age X25519 recipient in its canonical form.
func IsRecipient(s string) bool {
	r, err := age.ParseX25519Recipient(s)
	return err == nil && r.String() == s
}
