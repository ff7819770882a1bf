// Package texttest encodes a text as editors and shells save it, for the tests of every reader of a
// file that people write.
package texttest

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Variants returns files that all contain the text, by the name of their encoding.
func Variants(text string) map[string][]byte {
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string][]byte{
		"UTF-8":            []byte(text),
		"CRLF":             []byte(windows),
		"CR":               []byte(strings.ReplaceAll(text, "\n", "\r")),
		"UTF-8 with a BOM": []byte("\ufeff" + windows),
		"UTF-16LE":         wide(binary.LittleEndian, "\ufeff"+windows),
		"UTF-16BE":         wide(binary.BigEndian, "\ufeff"+windows),
	}
}

func wide(order binary.AppendByteOrder, text string) (file []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		file = order.AppendUint16(file, unit)
	}
	return file
}
