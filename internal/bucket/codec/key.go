package codec

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/objstore"
)

// ErrKey means that an encryption key is missing or wrong. The data is not damaged. The error
// matches objstore.ErrConfig, because only the operator can fix it.
var ErrKey error = keyError{}

type keyError struct{}

func (keyError) Error() string        { return "missing or wrong encryption key" }
func (keyError) Is(target error) bool { return target == objstore.ErrConfig }

// Key is a store key: the age identity to which objects are encrypted, and the key of their digests.
type Key struct {
	Identity  *age.X25519Identity
	DigestKey [32]byte
}

// NewIdentity generates an age identity of the kind that the stored formats have.
func NewIdentity() (*age.X25519Identity, error) {
	//lint:ignore SA1019 an object's header has a fixed size, which a post-quantum stanza exceeds
	return age.GenerateX25519Identity()
}

// ParseRecipient parses the public half of such an identity.
func ParseRecipient(s string) (*age.X25519Recipient, error) {
	//lint:ignore SA1019 stored objects and key files name X25519 recipients
	return age.ParseX25519Recipient(s)
}

// NewKey generates a key.
func NewKey() (*Key, error) {
	identity, err := NewIdentity()
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	k := &Key{Identity: identity}
	rand.Read(k.DigestKey[:])
	return k, nil
}

// Name returns the key's public half, in age's encoding.
func (k *Key) Name() string { return k.Identity.Recipient().String() }

// Digest returns the keyed form of a segment's digest, which does not let a reader of the store
// confirm guessed content.
func (k *Key) Digest(plain [16]byte) [16]byte {
	mac := hmac.New(sha256.New, k.DigestKey[:])
	mac.Write(plain[:])
	return [16]byte(mac.Sum(nil))
}

// Keys provides the keys of a store. Its methods may be called in parallel. An error wraps ErrKey,
// or is that of a request to the store.
type Keys interface {
	// Active returns the key for new objects, or nil if they are not to be encrypted. A caller must
	// upload nothing after an error.
	Active(ctx context.Context) (*Key, error)
	// Lookup returns the key with a [Key.Name].
	Lookup(ctx context.Context, name string) (*Key, error)
	// Loaded returns, without a request, all keys that are known so far. They include every key
	// that Active or Lookup has returned.
	Loaded() []*Key
}

// StaticKeys is a fixed list of keys, of which the first is the active one.
type StaticKeys []*Key

// Active implements [Keys].
func (s StaticKeys) Active(context.Context) (*Key, error) {
	if len(s) == 0 {
		return nil, nil
	}
	return s[0], nil
}

// Lookup implements [Keys].
func (s StaticKeys) Lookup(_ context.Context, name string) (*Key, error) {
	for _, k := range s {
		if k.Name() == name {
			return k, nil
		}
	}
	return nil, fmt.Errorf("%w: the object is encrypted with the store key %s; set encryption.identity_file", ErrKey, name)
}

// Loaded implements [Keys].
func (s StaticKeys) Loaded() []*Key { return s }
