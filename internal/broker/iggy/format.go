package iggy

import (
	"bytes"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

const (
	// formatFile names the format of the data directory in one line. Servers up to 0.9 do not write it.
	formatFile = "storage-format"
	// testedFormat is that of Iggy 0.10.0.
	testedFormat = "IGGY-METADATA-CHANGE-LOG-1"
)

// UntestedFormat describes the format of a data directory, or returns "" if nothing distinguishes it
// from that of Iggy 0.10.0.
func UntestedFormat(root int) string {
	exists := func(name string) bool { return linux.Stat(root, name, new(unix.Stat_t)) == nil }
	content, err := durable.ReadFile(root, formatFile, 256)
	name := string(bytes.TrimSpace(content))

	switch {
	case err == nil && name != testedFormat:
		return fmt.Sprintf("%s %q", formatFile, name)
	case err == nil:
		return ""
	case exists(formatFile):
		return "unreadable " + formatFile
	case exists("state/info"), exists(MetadataDir):
		return "Iggy 0.9 or earlier"
	}
	return ""
}
