package backing

import (
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// registryFile is the content of a file in .tierfs/partitions. With a flipped bit in a prefix, the
// volume would not find its objects, and would replace its stored manifests by ones that do not either.
type registryFile struct {
	bucket.Registration
	// Checksum is empty if the writer did not record it.
	Checksum string `json:"crc32,omitempty"`
}

// checksumOf returns the checksum of an entry's values. Stored checksums depend on this format.
func checksumOf(r bucket.Registration) string {
	values := fmt.Sprintf("%s\n%s\n%s\n%t\n%s\n%d\n%d\n", r.Prefix, r.Path, r.Layout, r.Apart, r.Shared, r.Shift, r.SourceEnd)
	values = string([]rune(values)) // like JSON, this replaces each byte that is not UTF-8
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(values)))
}

func newRegistryFile(r bucket.Registration) registryFile { return registryFile{r, checksumOf(r)} }

// check returns an error if the file cannot be the entry of an incarnation.
func (f registryFile) check(incarnation string) error {
	if f.Checksum != "" && f.Checksum != checksumOf(f.Registration) {
		return errors.New("its checksum is wrong")
	}
	return f.Check(incarnation)
}

// WriteRegistration durably creates or replaces an entry of an unmounted volume. dir is a descriptor
// of .tierfs/partitions.
func WriteRegistration(dir int, inc marker.Incarnation, r bucket.Registration) error {
	return WriteJSON(dir, inc.String(), newRegistryFile(r))
}
