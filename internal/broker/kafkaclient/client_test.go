package kafkaclient

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

// Every password in these tests and in testdata contains this word.
const secret = "hunter2"

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// write creates a properties file next to a copy of testdata.
func write(t *testing.T, text string) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "client.properties")
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// inline returns a setting with a PEM file as its value, in continuation lines.
func inline(key, file string) string {
	return key + "=" + strings.ReplaceAll(strings.TrimSpace(string(must(os.ReadFile("testdata/"+file)))), "\n", " \\\r\n  ") + "\r\n"
}

func saslLines(mechanism string) string {
	return "sasl.mechanism=" + mechanism + "\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\n" +
		`  username="user" password="a\\"b ` + secret + "\";\n"
}

// serverTLS returns the TLS settings of a broker with a certificate from the CA in testdata.
func serverTLS(template *x509.Certificate, clients tls.ClientAuthType) *tls.Config {
	ca := must(tls.LoadX509KeyPair("testdata/ca.pem", "testdata/ca-key.pem"))
	own := must(tls.LoadX509KeyPair("testdata/client.pem", "testdata/key.pem"))
	template.NotBefore, template.NotAfter = ca.Leaf.NotBefore, ca.Leaf.NotAfter
	der := must(x509.CreateCertificate(rand.Reader, template, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey))
	pool := x509.NewCertPool()
	pool.AddCert(ca.Leaf)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: own.PrivateKey}}, ClientAuth: clients, ClientCAs: pool}
}

func loopback() *x509.Certificate {
	return &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
}

func broker(t *testing.T, opts ...kfake.Opt) string {
	c := must(kfake.NewCluster(append(opts, kfake.NumBrokers(1))...))
	t.Cleanup(c.Close)
	return c.ListenAddrs()[0]
}

// request sends one request with the given properties.
func request(t *testing.T, address, text string) error {
	t.Helper()
	client, err := New(address, write(t, text), kgo.RequestRetries(0))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err = client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil && strings.Contains(err.Error(), secret) {
		t.Errorf("the error has a secret: %v", err)
	}
	return err
}

func TestSASL(t *testing.T) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		user := kfake.Superuser(mechanism, "user", `a"b `+secret)
		for address, text := range map[string]string{
			broker(t, kfake.EnableSASL(), user): "security.protocol=sasl_plaintext\nssl.truststore.location=unused\nrequest.timeout.ms=5\n",
			broker(t, kfake.EnableSASL(), user, kfake.TLS(serverTLS(loopback(), tls.NoClientCert))): "security.protocol=SASL_SSL\n" +
				"ssl.truststore.location=ca.pem\nsasl.kerberos.service.name=kafka\n",
		} {
			text += saslLines(mechanism)
			if err := request(t, address, text); err != nil {
				t.Errorf("%s: %v", text, err)
			}
			if request(t, address, strings.Replace(text, secret, secret+"x", 1)) == nil {
				t.Errorf("%s: a wrong password works", text)
			}
		}
	}
}

func TestMutualTLS(t *testing.T) {
	address := broker(t, kfake.TLS(serverTLS(loopback(), tls.RequireAndVerifyClientCert)))
	both := filepath.Join(t.TempDir(), "both.pem")
	if err := os.WriteFile(both, append(must(os.ReadFile("testdata/key-aes.pem")), must(os.ReadFile("testdata/client.pem"))...), 0o600); err != nil {
		t.Fatal(err)
	}
	const (
		ca      = "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n"
		p12     = "ssl.keystore.location=keystore.p12\nssl.keystore.password=store-hunter2\n"
		trust   = "ssl.truststore.password=store-hunter2\nssl.truststore.location="
		keyPass = "ssl.key.password=key-hunter2\n"
	)
	chain := inline(keyStoreChain, "client.pem")
	for name, text := range map[string]string{
		"JKS":                      trust + "truststore.jks\nssl.keystore.location=keystore.jks\nssl.keystore.password=store-hunter2\n" + keyPass,
		"JKS as type PKCS12":       trust + "truststore.jks\nssl.truststore.type=PKCS12\n" + p12,
		"JKS without a password":   "ssl.truststore.location=truststore.jks\n" + p12,
		"PKCS12":                   trust + "truststore.p12\n" + p12,
		"PKCS12 from OpenSSL":      ca + strings.Replace(p12, "keystore.p12", "openssl.p12", 1),
		"keystore as truststore":   trust + "keystore.p12\n" + p12,
		"PEM file, encrypted":      ca + "ssl.keystore.location=" + both + "\n" + keyPass,
		"inline PEM":               inline(keyTrustCertificates, "ca.pem") + inline(keyStoreKey, "key.pem") + chain,
		"inline PEM, 3DES, TLS1.2": ca + inline(keyStoreKey, "key-3des.pem") + chain + keyPass + "ssl.enabled.protocols=TLSv1.2,TLSv1.1\n",
	} {
		if err := request(t, address, "security.protocol=SSL\n"+text); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if request(t, address, "security.protocol=SSL\n"+ca) == nil {
		t.Error("the broker accepts a client without a certificate")
	}
}

func TestBrokerCertificate(t *testing.T) {
	address := broker(t, kfake.TLS(serverTLS(&x509.Certificate{DNSNames: []string{"other.invalid"}}, tls.NoClientCert)))
	const trusted, anyHost = "ssl.truststore.location=ca.pem\n", keyIdentification + "=\n"
	for text, want := range map[string]string{
		trusted:                                "another host",
		trusted + keyIdentification + "=HTTPS": "another host",
		trusted + anyHost:                      "",
		anyHost:                                `issued by "CN=ca"`,
		anyHost + "ssl.truststore.location=client.pem": "not trusted",
	} {
		if err := request(t, address, "security.protocol=SSL\n"+text); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// A truststore may have unrelated certificates that Go does not parse by default, or at all.
func TestUnusualCertificatesInTruststore(t *testing.T) {
	address := broker(t, kfake.TLS(serverTLS(loopback(), tls.NoClientCert)))
	var bundle string
	for _, name := range []string{"../../truststore/testdata/negative.pem", "../../truststore/testdata/brainpool.pem", "testdata/ca.pem"} {
		bundle += "# " + name + "\n" + string(must(os.ReadFile(name)))
	}
	for name, content := range texttest.Variants(bundle) {
		file := filepath.Join(t.TempDir(), "bundle.pem")
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := request(t, address, "security.protocol=SSL\nssl.truststore.location="+file); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Like Java, the client uses the common name only if a certificate has no DNS names.
func TestCommonName(t *testing.T) {
	for names, valid := range map[string]bool{"": true, "other.invalid": false} {
		server := serverTLS(&x509.Certificate{Subject: pkix.Name{CommonName: "kafka.invalid"}, DNSNames: strings.Fields(names)}, tls.NoClientCert)
		d := dialer{tls: &tls.Config{RootCAs: server.ClientCAs}, checkHost: true}
		if err := d.verify([]*x509.Certificate{must(x509.ParseCertificate(server.Certificates[0].Certificate[0]))}, "kafka.invalid"); (err == nil) != valid {
			t.Errorf("DNS names %q: %v", names, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	const (
		ssl   = "security.protocol=SSL\n"
		sasl  = "security.protocol=SASL_SSL\n"
		jaas  = sasl + "sasl.mechanism=PLAIN\nsasl.jaas.config="
		plain = jaas + "a.PlainLoginModule required "
		trust = ssl + "ssl.truststore.password=hunter2\nssl.truststore.location="
	)
	chain := inline(keyStoreChain, "client.pem")
	checkRefusals(t, [][2]string{
		{"security.protocol=TLS", ": security.protocol is TLS, which is not supported"},
		{"security.protocol=SSL\\\nssl.key.password=hunter2", "security.protocol has an invalid value"},
		{"security.protocl=SSL", "security.protocl is not supported"},
		{saslLines("PLAIN"), "sasl.mechanism has no effect without security.protocol"},
		{sasl, "its default, GSSAPI"},
		{sasl + saslLines("OAUTHBEARER"), ": sasl.mechanism is OAUTHBEARER"},
		{sasl + "sasl.mechanism=AWS_MSK_IAM\nsasl.client.callback.handler.class=x", "is AWS_MSK_IAM"},
		{sasl + saslLines("PLAIN") + "sasl.login.callback.handler.class=x", ": sasl.login.callback.handler.class is not supported"},
		{sasl + "config.providers=file\nsasl.mechanism=${file:a:b}", "config.providers.file.class is missing"},
		{sasl + "sasl.mechanism=PLAIN", "sasl.jaas.config is missing"},
		{jaas + "com.sun.Krb5LoginModule required;", "names com.sun.Krb5LoginModule"},
		{jaas + "hunter2", "does not begin with"},
		{plain + "username=\"u\"\n password=\"hunter2\";", "has no password"},
		{plain + `username="u" password="hunter2;`, "quotation mark"},
		{plain + `username=“u” password=“hunter2”;`, "quotation mark"},
		{plain + `username="u" "hunter2";`, "not of the form"},
		{plain + `username="u"; password="hunter2";`, "after the semicolon"},
		{ssl + `ssl.key.password=\uhunter2`, `Line 2: invalid unicode literal`},
		{ssl + `ssl.key.password"hunter2 x"`, "ssl.key.password... is not supported"},
		{ssl + "ssl.cipher.suites=x", "ssl.cipher.suites is not supported"},
		{ssl + "ssl.keystore.type=PKCS11", "is PKCS11"},
		{ssl + "ssl.enabled.protocols=TLSv1.1", "ssl.enabled.protocols leaves no"},
		{trust + "absent.jks", "ssl.truststore.location cannot be read: open absent.jks: no such file"},
		{trust + "a\\\nssl.key.password=hunter2", "cannot be read"},
		{trust + ".", "not a regular file"},
		{trust + "generate.sh", "not a JKS, PKCS12 or PEM file"},
		{trust + "truststore.jks", "ssl.truststore.password is wrong"},
		{trust + "truststore.p12", "ssl.truststore.password is wrong"},
		{trust + "key.pem", "has no certificate"},
		{trust + "ca.pem\n" + inline(keyTrustCertificates, "ca.pem"), "conflicts with"},
		{ssl + "ssl.keystore.location=keystore.jks\nssl.keystore.password=store-hunter2", "ssl.key.password is wrong"},
		{ssl + "ssl.keystore.location=ca.pem", "has no private key"},
		{ssl + inline(keyStoreKey, "key-aes.pem") + chain + "ssl.key.password=hunter2", "ssl.key.password is wrong"},
		{ssl + inline(keyStoreKey, "ca-key.pem") + chain, "matches none of the certificates"},
		{ssl + inline(keyStoreKey, "key.pem"), "ssl.keystore.certificate.chain lacks a PEM block"},
		{ssl + "ssl.keystore.key=" + string(must(os.ReadFile("testdata/key.pem"))) + chain, "ssl.keystore.key lacks a PEM block"},
		{string(must(os.ReadFile("testdata/keystore.jks"))), "is not a properties file"},
	})
}

// checkRefusals checks pairs of a properties file and a part of its error.
func checkRefusals(t *testing.T, cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		file := write(t, c[0])
		err := Check(file)
		if err == nil {
			t.Errorf("%q is accepted", c[0])
		} else if text := err.Error(); !strings.HasPrefix(text, file) || !strings.Contains(text, c[1]) || strings.Contains(text, secret) || strings.Contains(text, "\n") {
			t.Errorf("%q: got %q, want %q", c[0], text, c[1])
		}
	}
}
