package truststore

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func read(t testing.TB, name string) string {
	t.Helper()
	content, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// verify verifies the server certificate that the CA has issued, at a time.
func verify(t *testing.T, store *Store, ca string, at time.Time) error {
	t.Helper()
	block, _ := pem.Decode([]byte(read(t, "server-"+ca+".pem")))
	server, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	store.AddTo(pool)
	if at.IsZero() {
		at = server.NotBefore
	}
	if _, err := server.Verify(x509.VerifyOptions{Roots: pool, CurrentTime: at}); err != nil {
		return Explain([]*x509.Certificate{server}, err)
	}
	return nil
}

func TestFormats(t *testing.T) {
	type sample struct{ file, password, trusted string }
	plain, negative := read(t, "plain.pem"), read(t, "negative.pem")
	bundle := "# Zertifikate für alle\n" + read(t, "brainpool.pem") + "\nsubject=CN = negative\n" + negative + plain
	samples := map[string]sample{
		"a bundle in one line":      {strings.ReplaceAll(bundle, "\n", " "), "", "plain negative"},
		"an incomplete block":       {negative[:200] + "\n" + plain, "", "plain"},
		"a block that is a comment": {strings.ReplaceAll("\n"+negative, "\n", "\n# ") + "\n" + plain, "", "plain"},
		"a key in the bundle":       {read(t, "server-plain.pem") + negative, "", "plain negative"},
		"OpenSSL's trust settings":  {read(t, "trusted.pem"), "", "plain"},
		"DER":                       {read(t, "plain.der"), "", "plain"},
		"legacy PKCS12":             {read(t, "legacy.p12"), "changeit", "negative"},
	}
	for name, file := range texttest.Variants(bundle) {
		samples[name] = sample{string(file), "", "plain negative"}
	}
	for _, name := range []string{"all.jks", "all.jceks", "all.p12", "keys.jceks", "keys.p12", "legacy-keys.p12", "unencrypted.p12"} {
		samples[name] = sample{read(t, name), "changeit", "plain negative"}
	}
	for _, name := range []string{"all.jks", "all.jceks", "unencrypted.p12"} {
		samples[name+" without a password"] = sample{read(t, name), "", "plain negative"}
	}
	for name, s := range samples {
		store, err := Decode([]byte(s.file), s.password)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, ca := range []string{"plain", "negative", "brainpool"} {
			want := slices.Contains(strings.Fields(s.trusted), ca)
			if err := verify(t, store, ca, time.Time{}); (err == nil) != want {
				t.Errorf("%s: the CA %s is trusted: %t, want %t: %v", name, ca, err == nil, want, err)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		file, password string
		want           error
	}{
		{read(t, "all.jks"), "wrong", ErrPassword},
		{read(t, "all.p12"), "wrong", ErrPassword},
		{read(t, "all.p12"), "", ErrPassword},
		{read(t, "legacy-keys.p12"), "", ErrPassword},
		{read(t, "generate.sh"), "", ErrFormat},
		{"", "", ErrFormat},
		{jksMagic, "", ErrFormat},
		{"-----BEGIN PUBLIC KEY-----", "", ErrEmpty},
	} {
		if _, err := Decode([]byte(c.file), c.password); !errors.Is(err, c.want) {
			t.Errorf("%.20q with the password %q: got %v, want %v", c.file, c.password, err, c.want)
		}
	}
}

// No part of a truststore is accepted as the whole.
func TestTruncatedJKS(t *testing.T) {
	file := []byte(read(t, "keys.jceks"))
	if store, err := Decode(file, ""); err != nil || len(store.Certificates) != 4 {
		t.Fatalf("want two CAs and the certificates of two keys: %v", err)
	}
	for size := range file {
		if _, err := Decode(file[:size], ""); err == nil {
			t.Errorf("the first %d bytes were accepted", size)
		}
	}
}

func FuzzJKS(f *testing.F) {
	f.Add([]byte(read(f, "keys.jceks")))
	f.Fuzz(func(t *testing.T, file []byte) {
		encoded, _ := splitJKS(file, "")
		for _, der := range encoded {
			if !bytes.Contains(file, der) {
				t.Errorf("%x is not in the file", der)
			}
		}
	})
}

func TestErrorsNameTheCertificate(t *testing.T) {
	wantWords := func(err error, words ...string) {
		t.Helper()
		for _, word := range words {
			if err == nil || !strings.Contains(err.Error(), word) {
				t.Errorf("%q is not in the error: %v", word, err)
			}
		}
	}
	_, err := Decode([]byte(read(t, "brainpool.pem")), "")
	wantWords(err, "CN=brainpool", "unsupported elliptic curve")
	_, err = Decode([]byte(read(t, "plain.pem")[:200]), "")
	wantWords(err, "entry 1", "incomplete")

	store, err := Decode([]byte(read(t, "plain.pem")+read(t, "brainpool.pem")), "")
	if err != nil {
		t.Fatal(err)
	}
	wantWords(verify(t, store, "brainpool", time.Time{}), "entry 2", "CN=brainpool", "unsupported elliptic curve")
	wantWords(verify(t, store, "negative", time.Time{}), `"CN=server-negative", issued by "CN=negative"`, "unknown authority")
	wantWords(verify(t, store, "plain", time.Now().AddDate(200, 0, 0)), "CN=server-plain", "expired")
}
