package kafkaclient

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

// writeFiles creates files in a new directory, whose path replaces DIR in their contents.
func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(content, "DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// kerberosSetUp returns the directory of some keytabs, and properties that end inside
// sasl.jaas.config.
func kerberosSetUp(t *testing.T, kdc string) (dir, text string) {
	keys := keytab.New()
	for user, keyType := range map[string]int32{"user": etypeID.AES128_CTS_HMAC_SHA1_96, "old": etypeID.RC4_HMAC} {
		if err := keys.AddEntry(user, "A.TEST", secret, time.Unix(1, 0), 1, keyType); err != nil {
			t.Fatal(err)
		}
	}
	dir = writeFiles(t, map[string]string{
		"keytab":    string(must(keys.Marshal())),
		"truncated": "\x05\x02\x00\x00\x00\x50" + secret,
		"krb5.conf": "[libdefaults]\ndefault_realm = A.TEST\ndns_lookup_kdc = false\n[realms]\nA.TEST = {\nkdc = " + kdc + "\n}\n",
		"empty":     "",
		"cycle":     "include DIR/cycle",
		"one line":  "[realms]\nA.TEST = { kdc = 127.0.0.1 }\n",
	})
	t.Setenv("KRB5_CONFIG", dir+"/krb5.conf")
	return dir, "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n" +
		`sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="FILE:` + dir + `/keytab" principal="user" `
}

func TestKerberosRefusals(t *testing.T) {
	dir, text := kerberosSetUp(t, "127.0.0.1:1")
	if err := Check(write(t, text+";")); err != nil {
		t.Error(err)
	}
	checkRefusals(t, [][2]string{
		{text + "useKeyTab=false useTicketCache=true;", "a ticket cache or a password is not supported"},
		{text + `principal="";`, "option principal is missing"},
		{text + ";\nsasl.kerberos.service.name=", "sasl.kerberos.service.name is missing"},
		{text + "serviceName=other;", "differs from serviceName"},
		{text + `keyTab="absent";`, "option keyTab cannot be read"},
		{text + `keyTab="` + dir + `/truncated";`, "is not a keytab"},
		{text + `principal="user@B.TEST";`, "has no AES key of user@B.TEST"},
		{text + `principal="old";`, "has no AES key of old@A.TEST"},
		{text + ";\nsasl.login.class=x", "sasl.login.class is not supported"},
		{"security.protocol=SASL_SSL\n" + saslLines("GSSAPI"), ": sasl.mechanism is GSSAPI, which needs Krb5LoginModule"},
	})
	for name, want := range map[string]string{
		"empty": "has no default_realm", "absent": "no such file", "cycle": "included in a cycle", "one line": "begin a new line",
	} {
		t.Setenv("KRB5_CONFIG", filepath.Join(dir, name))
		checkRefusals(t, [][2]string{{text + ";", want}})
	}
}

// A keytab keeps older keys, and merging keytabs gives all of them the same timestamp.
func TestRotatedKey(t *testing.T) {
	keys := keytab.New()
	for _, version := range []uint8{1, 3, 2} {
		if err := keys.AddEntry("user", "A.TEST", secret, time.Unix(1, 0), version, etypeID.AES128_CTS_HMAC_SHA1_96); err != nil {
			t.Fatal(err)
		}
	}
	g := &gssapi{user: "user", realm: "A.TEST"}
	if err := g.loadKeys(must(keys.Marshal())); err != nil {
		t.Fatal(err)
	}
	_, version, err := g.keytab.GetEncryptionKey(types.PrincipalName{NameString: []string{"user"}}, "A.TEST", 0, g.keyTypes[0])
	if version != 3 {
		t.Errorf("the login uses version %d: %v", version, err)
	}
}

func TestUnreachableKDC(t *testing.T) {
	closed := must(net.Listen("tcp", "127.0.0.1:0"))
	closed.Close()
	dir, text := kerberosSetUp(t, closed.Addr().String())
	_, err := authenticate(t.Context(), write(t, text+";"), nil)
	for _, want := range []string{"user@A.TEST", dir + "/krb5.conf", "connection refused"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestKrb5Conf(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"krb5.conf": `# A comment
includedir DIR/conf.d/
[logging]
    kdc = FILE:/var/log/krb5kdc.log
[libdefaults]
    dns_canonicalize_hostname = fallback
    default_realm = B.TEST
    dns_lookup_kdc = Off ; a comment
[realms]
 A.TEST = {
     auth_to_local_names = {
         kdc = root
     }
     kdc = 127.0.0.1
     kdc=[::1]*
 }
 B.TEST =
 {
     kdc = "127.0.0.2:750"
 }
[domain_realm]
 B.test = B.TEST
`,
		"conf.d/realm":         "[libdefaults]\r\n\tdefault_realm = A.TEST\r\n",
		"conf.d/a.conf.backup": "[libdefaults]\ndefault_realm = OLD.TEST\n",
		"second":               "[realms]\nA.TEST = {\nkdc = 127.0.0.3\n}",
	})
	path := dir + "/krb5.conf:" + dir + "/second"
	t.Setenv("KRB5_CONFIG", path)
	got, err := readKrb5Conf()
	want := &krb5Conf{
		path: path, defaultRealm: "A.TEST", lookupKDC: "off",
		kdcs:   map[string][]string{"A.TEST": {"127.0.0.1:88", "[::1]:88", "127.0.0.3:88"}, "B.TEST": {"127.0.0.2:750"}},
		realms: map[string]string{"b.test": "B.TEST"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v", got, err)
	}
	if l := got.forLibrary(aesTypes); l.LibDefaults.DNSLookupKDC || l.ResolveRealm("kafka.b.test") != "B.TEST" {
		t.Errorf("got %+v", l)
	}
}

// A broker's realm comes from the most specific entry of [domain_realm], whatever their order.
func TestDomainRealm(t *testing.T) {
	l := parseKrb5Conf(t, "[domain_realm]\na.test = HOST\n.a.test = DOMAIN\nb.test = BOTH\n").forLibrary(aesTypes)
	for host, want := range map[string]string{"a.test": "HOST", "kafka.a.test": "DOMAIN", "b.test": "BOTH", "kafka.b.test": "BOTH", "c.test": ""} {
		if got := l.ResolveRealm(host); got != want {
			t.Errorf("%s: got %q, want %q", host, got, want)
		}
	}
}

func TestKDCLists(t *testing.T) {
	for _, text := range []string{
		"[realms]\nA.TEST = {\nkdc = 127.0.0.1, 127.0.0.2:750\n}\n",
		"[realms]\nA.TEST = {\nkdc = 127.0.0.1\nauth_to_local_names = { a = b }\nkdc = 127.0.0.2:750\n}\n[appdefaults]\npam = { debug = false }\n",
	} {
		for name, file := range texttest.Variants(text) {
			if got := parseKrb5Conf(t, string(file)).kdcs["A.TEST"]; !slices.Equal(got, []string{"127.0.0.1:88", "127.0.0.2:750"}) {
				t.Errorf("%q, %s: got %q", text, name, got)
			}
		}
	}
}

func parseKrb5Conf(t *testing.T, text string) *krb5Conf {
	t.Helper()
	t.Setenv("KRB5_CONFIG", writeFiles(t, map[string]string{"krb5.conf": text})+"/krb5.conf")
	c, err := readKrb5Conf()
	if err != nil {
		t.Fatal(err)
	}
	return c
}
