package payload

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/marker"
)

// mismatchAttribute names the extended attribute of a backing file that did not match its running
// digest. It has the XXH3-128 that the file had then, followed by that of the broker's writes.
const mismatchAttribute = "trusted.tierfs.mismatch"

// SaveMismatch notes with a file that it has the digest found, although the broker's writes had another.
func SaveMismatch(fd int, found, written marker.Digest) error {
	return unix.Fsetxattr(fd, mismatchAttribute, slices.Concat(found[:], written[:]), 0)
}

// SavedMismatch returns what [SaveMismatch] has noted, or false.
func SavedMismatch(fd int) (found, written marker.Digest, ok bool) {
	var value [2 * len(found)]byte
	n, err := unix.Fgetxattr(fd, mismatchAttribute, value[:])
	return marker.Digest(value[:len(found)]), marker.Digest(value[len(found):]), err == nil && n == len(value)
}
