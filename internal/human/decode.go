package human

import (
	"strings"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns the text of a file in UTF-8, or in the encoding that its byte-order mark declares. It ends
// all lines with "\n". Invalid UTF-8 is kept, because a secret may consist of any bytes.
func Decode(file []byte) string { return decode(file, transform.Nop) }

// DecodeLatin1 is like [Decode] for a file in ISO-8859-1, which Kafka assumes for its properties files.
func DecodeLatin1(file []byte) string { return decode(file, charmap.ISO8859_1.NewDecoder()) }

func decode(file []byte, decoder transform.Transformer) string {
	decoded, _, _ := transform.Bytes(unicode.BOMOverride(decoder), file) // these decoders accept all bytes
	// Concatenated files have further byte-order marks, which would become part of a key or a name.
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(string(decoded))
}

// IsDecimal reports whether s is a number as brokers write it: at most 20 digits, without a sign or a
// leading zero.
func IsDecimal(s string) bool {
	if s == "" || len(s) > 20 || (s[0] == '0' && len(s) > 1) {
		return false
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return true
}
