package keystore

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/format/keyring"
)

func sampleFile(t testing.TB) (*keyFile, identities) {
	key, err := keyring.NewKey()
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

func TestIdentities(t *testing.T) {
	file := filepath.Join(t.TempDir(), "identity")
	public, err := NewIdentityFile(file)
	must(t, err)
	info, err := os.Stat(file)
	must(t, err)
	if _, err := NewIdentityFile(file); !errors.Is(err, fs.ErrExist) || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v; a second time: %v", info.Mode(), err)
	}
	for _, s := range []Settings{{IdentityFile: file}, {IdentityCommand: "sed 's/$/\r/' '" + file + "'"}} {
		if ids, err := readIdentities(t.Context(), s); err != nil || !ids.has(public) {
			t.Errorf("%+v: %v", s, err)
		}
	}
	for command, want := range map[string]string{
		"echo hunter2; echo hunter2 >&2; exit 3": "exit status 3",
		"echo AGE-SECRET-KEY-1hunter2":           "line 1 is not",
		": hunter2":                              "no identity found",
		"yes hunter2":                            "too large",
	} {
		_, err := readIdentities(t.Context(), Settings{IdentityCommand: command})
		failsWith(t, err, want)
		if !errors.Is(err, keyring.ErrKey) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", command, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = readIdentities(ctx, Settings{IdentityCommand: "sleep 3600 | cat"})
	failsWith(t, err, "deadline")
}
