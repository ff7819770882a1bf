package keystore

import (
	"bytes"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

func sampleFile(t testing.TB) (*keyFile, identities) {
	key, err := codec.NewKey()
	must(t, err)
	id := newIdentity(t)
	ids := identities{recipient(id): id}
	f := &keyFile{key: key, generation: 2, revision: 3, created: time.Now(), recipients: union(nil, recipient(id), recipient(newIdentity(t)))}
	f.authenticate(ids)
	return f, ids
}

func TestKeyFileIsAnAgeIdentityFile(t *testing.T) {
	f, _ := sampleFile(t)
	ids, err := age.ParseIdentities(bytes.NewReader(f.encode()))
	if err != nil || len(ids) != 1 || ids[0].(*age.X25519Identity).String() != f.key.Identity.String() {
		t.Errorf("%d identities: %v", len(ids), err)
	}
}

func TestMACCoversEverything(t *testing.T) {
	f, ids := sampleFile(t)
	authentic := func(text []byte) bool {
		got, err := parseKeyFile(text)
		return err == nil && got.authentic(ids)
	}
	text := f.encode()
	if !authentic(text) {
		t.Fatal("the unchanged file is not authentic")
	}
	for i := range text {
		changed := bytes.Clone(text)
		changed[i] ^= 1
		if authentic(changed) {
			t.Errorf("byte %d is not covered", i)
		}
	}
	f.recipients = union(f.recipients, recipient(newIdentity(t)))
	if authentic(f.encode()) {
		t.Error("the recipients are not covered")
	}
}

func FuzzParseKeyFile(f *testing.F) {
	sample, ids := sampleFile(f)
	f.Add(sample.encode())
	f.Add([]byte(firstLine + "2\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := parseKeyFile(text)
		switch {
		case err != nil && err != errDamaged && err != errNewer:
			t.Errorf("the error may quote the input: %v", err)
		case err == nil && got.authentic(ids) && !bytes.Equal(got.body(), sample.body()):
			t.Error("a changed file is authentic")
		}
	})
}
