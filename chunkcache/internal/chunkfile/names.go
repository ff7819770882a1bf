package chunkfile

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// ID identifies a chunk file.
type ID struct {
	Object     fetch.Hash
	Dir        string // the name of the object's directory; see DirName
	Start, End int64  // the range of the object
	Nonce      uint64
}

func (id ID) length() int64 { return id.End - id.Start }

// path returns the path of the file in the cache directory.
func (id ID) path() string { return chunksDir + "/" + id.Dir + "/" + id.Name() }

// maxLength is the largest length that is accepted from a file's name or header.
const maxLength = 1 << 32

// Name returns the name of the file in its object's directory. A cache file of another format needs
// another name, so that the walk at startup deletes it.
func (id ID) Name() string {
	return fmt.Sprintf("%020d_%d_%016x", id.Start, id.length(), id.Nonce)
}

// parseFileName is the inverse of ID.Name. It accepts only names that ID.Name can produce.
func parseFileName(name string) (start, length int64, nonce uint64, ok bool) {
	f := strings.Split(name, "_")
	if len(f) != 3 || len(f[0]) != 20 || len(f[2]) != 16 {
		return 0, 0, 0, false
	}
	start, err1 := strconv.ParseInt(f[0], 10, 64)
	length, err2 := strconv.ParseInt(f[1], 10, 64)
	nonce, err3 := strconv.ParseUint(f[2], 16, 64)
	if errors.Join(err1, err2, err3) != nil || start < 0 || length <= 0 || length > maxLength || start > start+length {
		return 0, 0, 0, false
	}
	id := ID{Start: start, End: start + length, Nonce: nonce}
	return start, length, nonce, name == id.Name()
}

// DirName returns the name of an object's directory, which consists of the object's hash and, for
// human readers, the end of its key.
func DirName(h fetch.Hash, key string) string {
	const readable = 160
	if len(key) > readable {
		key = key[len(key)-readable:]
	}
	return fmt.Sprintf("%x-%s", h[:], strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '.', r == '-', r == '_':
			return r
		}
		return '_'
	}, key))
}

// parseDirName returns the hash at the beginning of a directory's name.
func parseDirName(name string) (h fetch.Hash, ok bool) {
	digits, _, found := strings.Cut(name, "-")
	if !found || len(digits) != 2*len(h) || digits != strings.ToLower(digits) {
		return h, false
	}
	_, err := hex.Decode(h[:], []byte(digits))
	return h, err == nil
}
