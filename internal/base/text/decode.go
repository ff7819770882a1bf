// Package text decodes the text files that people write for tierfs. Every reader of such a file
// uses it, so that a file works in the same way whichever editor or shell has saved it.
package text

import (
	"bytes"
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

const byteOrderMark = "\ufeff"

// Decode returns the text of a file in UTF-8 or UTF-16. It ends all lines with "\n", and removes
// byte-order marks, including those that the concatenation of files leaves at the start of a line.
// Invalid UTF-8 is kept, because only the file's format can say what it means.
func Decode(file []byte) string {
	s := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(toUTF8(file))
	s = strings.ReplaceAll(s, "\n"+byteOrderMark, "\n")
	return strings.TrimLeft(s, byteOrderMark)
}

func toUTF8(file []byte) string {
	order := utf16Order(file)
	if order == nil {
		return string(file)
	}
	units := make([]uint16, len(file)/2)
	for i := range units {
		units[i] = order.Uint16(file[2*i:])
	}
	return string(utf16.Decode(units))
}

// utf16Order returns the byte order of a file that begins with UTF-16's byte-order mark or with two
// ASCII characters in UTF-16. It returns nil for any other file.
func utf16Order(file []byte) binary.ByteOrder {
	switch {
	case bytes.HasPrefix(file, []byte{0xff, 0xfe}):
		return binary.LittleEndian
	case bytes.HasPrefix(file, []byte{0xfe, 0xff}):
		return binary.BigEndian
	case len(file) < 4:
		return nil
	case file[0] != 0 && file[1] == 0 && file[2] != 0 && file[3] == 0:
		return binary.LittleEndian
	case file[0] == 0 && file[1] != 0 && file[2] == 0 && file[3] != 0:
		return binary.BigEndian
	}
	return nil
}
