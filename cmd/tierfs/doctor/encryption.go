package doctor

import (
	"context"
	"fmt"
	"os"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/recovery/check"
)

const identityFix = "set encryption.identity_file or encryption.identity_command to an identity that opens the store's keys; see docs/reference/encryption.md"

// diagnoseKeyless looks for encrypted segments in an unmounted directory, if the settings name no
// identity.
func diagnoseKeyless(ctx context.Context, c *config.Config, root int) []Diagnosis {
	if keystore.Settings(c.Encryption).HasIdentity() {
		return nil
	}
	if objects, err := backing.ReadKeyObjects(root); err == nil && len(objects) == 0 {
		return nil
	}
	switch first, err := check.FirstEncrypted(ctx, root); {
	case err != nil:
		return []Diagnosis{{Finding: "not checked whether segments are encrypted: " + human.OneLine(err), Fix: "run `tierfs check`", Warning: true}}
	case first != "":
		return []Diagnosis{{Finding: "the settings name no identity, but segments are encrypted, such as " + first, Fix: identityFix}}
	}
	return nil
}

// diagnoseEncryption checks the identity of the settings against the keys in a store.
func diagnoseEncryption(ctx context.Context, c *config.Config, ring *keystore.Ring) (found []Diagnosis) {
	hasIdentity := keystore.Settings(c.Encryption).HasIdentity()
	if !hasIdentity {
		_ = ring.Refresh(ctx) // only looks for keys; the probe has tested the store
	}
	s := ring.Status()
	switch {
	case s.Problem != nil:
		found = append(found, Diagnosis{Finding: human.OneLine(s.Problem), Fix: identityFix})
	case s.Key != "":
		found = append(found, Diagnosis{Finding: "the identity opens the store key " + s.Key})
	case s.Encrypts:
		found = append(found, Diagnosis{Finding: "the identity is valid; the first mount creates the store's key"})
	case hasIdentity:
		found = append(found, Diagnosis{Finding: "the identity is valid; with encryption.decrypt_only, new objects are not encrypted"})
	}
	if s.Warning != "" {
		found = append(found, Diagnosis{Finding: s.Warning, Fix: "see docs/reference/encryption.md", Warning: true})
	}
	if s.Key != "" {
		keys, _ := ring.List(ctx) // the keys have just been read, and the note is only advice
		if note := keystore.RecoveryNote(keys); note != "" {
			found = append(found, Diagnosis{Finding: note, Fix: "see docs/reference/encryption.md", Warning: true})
		}
	}
	return found
}

// diagnoseIdentityFile warns if the group or other users can read the identity file.
func diagnoseIdentityFile(file string) []Diagnosis {
	info, err := linux.AbandonAfter(context.Background(), responseTimeout, func() (os.FileInfo, error) { return os.Stat(file) })
	if err != nil || info.Mode().Perm()&0o044 == 0 {
		return nil
	}
	return []Diagnosis{{
		Finding: fmt.Sprintf("other users can read the identity file %s, which has the mode %04o", file, info.Mode().Perm()),
		Fix:     "run `chmod 600 " + human.ShellQuote(file) + "`, or set defaultMode: 0400 for a Kubernetes Secret",
		Warning: true,
	}}
}
