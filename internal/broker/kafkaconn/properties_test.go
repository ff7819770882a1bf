package kafkaconn

import (
	"maps"
	"strings"
	"testing"
)

func TestPropertiesSyntax(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"a=1\nb:2\nc 3\n d = 4 \ne\tf\ng":     {"a": "1", "b": "2", "c": "3", "d": "4", "e": "f", "g": ""},
		"# a=1 \\\nb=2\n  ! c=3\nd=# 4":       {"b": "2", "d": "# 4"},
		"a=1 \\\r\n   2\\\r\n#3\r\nb=4\rc=5":  {"a": "1 2#3", "b": "4", "c": "5"},
		"a=1\\\\\nb=2\\\n\nc=3\\":             {"a": `1\`, "b": "2", "c": "3"},
		"a=1\na==2":                           {"a": "=2"},
		`a\=b\ c=\t1\n\q\u00e4\ud83d\ude00$x`: {"a=b c": "1\nqä😀$x"},
		"\ufeffa=ä":                           {"a": "ä"},
		"a=\xe4":                              {"a": "ä"},
		"\xff\xfea\x00=\x00\xe4\x00":          {"a": "ä"},
	} {
		p, err := parseProperties("f", []byte(text))
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		got := map[string]string{}
		for key := range p.entries {
			got[key] = p.get(key)
		}
		if !maps.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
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
		p, err := parseProperties("f", []byte(text))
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
