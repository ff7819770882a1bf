package truststore

import (
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
)

func TestDisabledBlocks(t *testing.T) {
	plain := read(t, "plain.pem")
	oneLine := strings.ReplaceAll(plain, "\n", " ")
	for _, file := range []string{
		"#" + plain, "# " + plain, "; " + plain, "old: " + plain, "#" + oneLine, "\n# old: " + oneLine + "\n# end",
		plain[1:], strings.ReplaceAll(plain, " CERTIFICATE", " OLD CERTIFICATE"),
	} {
		if _, err := Decode([]byte(file), ""); !errors.Is(err, ErrEmpty) {
			t.Errorf("%.35q: got %v, want %v", file, err, ErrEmpty)
		}
	}
	for _, file := range []string{"  " + plain, "#" + plain + plain} {
		if store, err := Decode([]byte(file), ""); err != nil || len(store.Certificates) != 1 {
			t.Errorf("%.35q: want one certificate: %v", file, err)
		}
	}
}

func TestTrustedPurposes(t *testing.T) {
	for _, c := range []struct {
		purpose asn1.ObjectIdentifier
		want    error
	}{
		{asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 1}, nil},      // serverAuth
		{asn1.ObjectIdentifier{2, 5, 29, 37, 0}, nil},                // anyExtendedKeyUsage
		{asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 4}, ErrEmpty}, // emailProtection
	} {
		settings, err := asn1.Marshal(struct{ Trust []asn1.ObjectIdentifier }{[]asn1.ObjectIdentifier{c.purpose}})
		if err != nil {
			t.Fatal(err)
		}
		block := &pem.Block{Type: "TRUSTED CERTIFICATE", Bytes: append([]byte(read(t, "plain.der")), settings...)}
		if _, err := Decode(pem.EncodeToMemory(block), ""); !errors.Is(err, c.want) {
			t.Errorf("trusted for %s: got %v, want %v", c.purpose, err, c.want)
		}
	}
}
