package config

import (
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// Encryption contains the settings of client-side encryption.
type Encryption struct {
	IdentityFile    string   `toml:"identity_file"`
	IdentityCommand string   `toml:"identity_command" secret:"shown"`
	Recipients      []string `toml:"recipients"`
	DecryptOnly     bool     `toml:"decrypt_only"`
}

// hasSecretKey reports whether a value contains an age identity.
func hasSecretKey(value string) bool {
	return strings.Contains(strings.ToUpper(value), "AGE-SECRET-KEY-")
}

func (v *validator) encryption() {
	e := &v.cfg.Encryption
	const secret, remedy = "contains a secret key", "put the key into a file, and name that file in encryption.identity_file"
	v.must(!hasSecretKey(e.IdentityFile), "encryption.identity_file", secret, remedy)
	v.must(!hasSecretKey(e.IdentityCommand), "encryption.identity_command", secret, remedy)
	const public = "is a public key, not an identity"
	v.must(!codec.IsRecipient(e.IdentityFile), "encryption.identity_file", public, "name the file that `tierfs keys new` wrote")
	v.must(!codec.IsRecipient(e.IdentityCommand), "encryption.identity_command", public, "give a command that prints the secret key")
	v.must(e.IdentityFile == "" || e.IdentityCommand == "", "encryption.identity_command",
		"is set together with encryption.identity_file", `set one of them to ""`)
	invalid := func(r string) bool { return !codec.IsRecipient(r) }
	v.must(!slices.ContainsFunc(e.Recipients, invalid), "encryption.recipients",
		"contains an item that is not an age X25519 recipient", "list public keys (age1…), as `tierfs keys new` prints them")
	v.must(len(e.Recipients) == 0 || e.IdentityFile != "" || e.IdentityCommand != "", "encryption.recipients",
		"does not turn encryption on", "set encryption.identity_file or encryption.identity_command too")
}
