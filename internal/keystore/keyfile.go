package keystore

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

const (
	firstLine     = "# tierfs store key, format version "
	formatVersion = "1"
	macInfo       = "tierfs store key MAC"

	// maxObjectSize is the limit for a file in .tierfs, and suffices for maxRecipients.
	maxObjectSize = 64 << 10
	maxRecipients = 100
)

var (
	errNotRecipient = errors.New("the identity is not one of its recipients")
	errDamaged      = errors.New("the key object is damaged")
	errNewer        = errors.New("a newer version of tierfs wrote it")
)

// keyFile is the plaintext of a key object.
type keyFile struct {
	key        *codec.Key
	generation uint64 // 0 for an imported key
	revision   uint64 // incremented with each change of the recipients
	created    time.Time
	recipients []string          // sorted
	macs       map[string][]byte // by recipient
}

// body returns the lines that the MACs cover.
func (f *keyFile) body() []byte {
	b := fmt.Appendf(nil, "%s%s\n# generation: %d\n# revision: %d\n# created: %s\n# digest key: %x\n",
		firstLine, formatVersion, f.generation, f.revision, f.created.UTC().Format(time.RFC3339), f.key.DigestKey)
	for _, r := range f.recipients {
		b = fmt.Appendf(b, "# recipient: %s\n", r)
	}
	return fmt.Appendf(b, "%s\n", f.key.Identity)
}

// writers returns the recipients for which the file has a MAC.
func (f *keyFile) writers() []string { return slices.Sorted(maps.Keys(f.macs)) }

func (f *keyFile) encode() []byte {
	b := f.body()
	for _, r := range f.writers() {
		b = fmt.Appendf(b, "# mac: %s %x\n", r, f.macs[r])
	}
	return b
}

func (f *keyFile) mac(id *age.X25519Identity) []byte {
	key, _ := hkdf.Key(sha256.New, []byte(id.String()), nil, macInfo, sha256.Size) // the length is valid
	mac := hmac.New(sha256.New, key)
	mac.Write(f.body())
	return mac.Sum(nil)
}

// authenticate replaces the MACs with those of the identities that are recipients.
func (f *keyFile) authenticate(ids identities) {
	f.macs = map[string][]byte{}
	for _, r := range f.recipients {
		if ids.has(r) {
			f.macs[r] = f.mac(ids[r])
		}
	}
}

// authentic reports whether the file has a valid MAC of one of the identities.
func (f *keyFile) authentic(ids identities) bool {
	return slices.ContainsFunc(f.writers(), func(r string) bool {
		return ids.has(r) && hmac.Equal(f.macs[r], f.mac(ids[r]))
	})
}

// parseKeyFile accepts only what encode writes. Its errors never quote the input.
func parseKeyFile(text []byte) (*keyFile, error) {
	lines := strings.Split(string(text), "\n")
	if version, ok := strings.CutPrefix(lines[0], firstLine); ok && version != formatVersion {
		return nil, errNewer
	}
	f := &keyFile{key: &codec.Key{}, macs: map[string][]byte{}}
	for _, line := range lines[1:] { // an invalid value does not survive the comparison below
		switch name, value, _ := strings.Cut(line, ": "); name {
		case "# generation":
			f.generation, _ = strconv.ParseUint(value, 10, 32)
		case "# revision":
			f.revision, _ = strconv.ParseUint(value, 10, 32)
		case "# created":
			f.created, _ = time.Parse(time.RFC3339, value)
		case "# digest key":
			b, _ := hex.DecodeString(value)
			copy(f.key.DigestKey[:], b)
		case "# recipient":
			if codec.IsRecipient(value) {
				f.recipients = union(f.recipients, value)
			}
		case "# mac":
			if r, mac, _ := strings.Cut(value, " "); slices.Contains(f.recipients, r) {
				f.macs[r], _ = hex.DecodeString(mac)
			}
		default:
			if f.key.Identity == nil {
				f.key.Identity, _ = age.ParseX25519Identity(line)
			}
		}
	}
	if f.key.Identity == nil || len(f.recipients) == 0 || !bytes.Equal(f.encode(), text) {
		return nil, errDamaged
	}
	return f, nil
}

// union returns the sorted elements of list and more, each once.
func union(list []string, more ...string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(list, more))))
}

// seal returns the key object.
func (f *keyFile) seal() ([]byte, error) {
	if len(f.recipients) > maxRecipients {
		return nil, fmt.Errorf("a key can have at most %d recipients", maxRecipients)
	}
	text := f.encode()
	if _, err := parseKeyFile(text); err != nil {
		return nil, errors.New("the key has an invalid recipient, generation or revision")
	}
	var recipients []age.Recipient
	for _, name := range f.recipients {
		r, err := codec.ParseRecipient(name)
		if err != nil {
			return nil, err
		}
		recipients = append(recipients, r)
	}
	var object bytes.Buffer
	w, err := age.Encrypt(&object, recipients...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(text)
	err = errors.Join(err, w.Close())
	return object.Bytes(), err
}

// openKeyFile decrypts the object of the named key.
func openKeyFile(name string, object []byte, ids identities) (*keyFile, error) {
	var list []age.Identity
	for _, id := range ids {
		list = append(list, id)
	}
	r, err := age.Decrypt(bytes.NewReader(object), list...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, errNotRecipient
	} else if err != nil {
		return nil, errDamaged
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, errDamaged
	}
	f, err := parseKeyFile(text)
	if err == nil && (f.key.Name() != name || !slices.ContainsFunc(f.recipients, ids.has)) {
		return nil, errDamaged
	}
	return f, err
}
