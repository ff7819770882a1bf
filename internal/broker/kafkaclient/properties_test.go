package kafkaclient

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

// Kafka's tools read their file as ISO-8859-1, and its config providers read theirs as UTF-8.
func TestEncodingOfAPassword(t *testing.T) {
	const password = "p\u00e4" + secret
	address := broker(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "user", password))
	dir := writeFiles(t, map[string]string{"values": "key=" + password, "password": password})
	for written, works := range map[string]bool{
		"p\xe4" + secret: true, `p\u00e4` + secret: true, password: false,
		"${file:" + dir + "/values:key}": true, "${dir:" + dir + ":password}": true,
	} {
		err := request(t, address, providerLines+"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
			`sasl.jaas.config=a.PlainLoginModule required username="user" password="`+written+`";`)
		if (err == nil) != works {
			t.Errorf("%q: %v", written, err)
		}
	}
}

func TestJAASPasswords(t *testing.T) {
	for text, want := range map[string]string{
		`password="a b;c=d//e";`:       "a b;c=d//e",
		`password='a"b' ;`:             `a"b`,
		`password="a\"b\\c\t\101\q";`:  "a\"b\\c\tAq",
		`password = abc-1;`:            "abc-1",
		`/* c */ password="a"; // end`: "a",
		`password="a“b" user_x="y"`:    "a“b",
	} {
		_, options, err := parseJAAS(`a.b.PlainLoginModule Required username="u" ` + text)
		if err != nil || options["password"] != want || options["username"] != "u" {
			t.Errorf("%s: got %q, %v", text, options, err)
		}
	}
}

// No text makes the parsers panic, and an error is always one line.
func FuzzProperties(f *testing.F) {
	f.Add(saslLines("PLAIN") + "security.protocol=SASL_SSL\n")
	f.Add("ssl.keystore.key=-----BEGIN PRIVATE KEY----- \\\n AAAA -----END PRIVATE KEY-----\\u00e4")
	f.Add(kafkaOAuth + `extension_a="b";`)
	f.Add(strimziOAuth + ";")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parseProperties("f", text)
		if err == nil {
			_, err = p.mechanism(nil)
			if blocks, err := pemBlocks(p.get(keyStoreKey)); err == nil {
				_, _ = decodePEM(blocks, passwords{})
			}
		}
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%q", err)
		}
	})
}
