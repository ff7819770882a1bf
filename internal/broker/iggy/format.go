package iggy

import (
	"bytes"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// formatFile names the format of the data directory in one line. Servers up to 0.9 do not write it.
const formatFile = "storage-format"

// UntestedFormat describes the format of a data directory, or returns "" if nothing distinguishes it
// from that of Iggy 0.9. No server that writes a format file has been run on tierfs.
func UntestedFormat(root int) string {
	exists := func(name string) bool { return linux.Stat(root, name, new(unix.Stat_t)) == nil }
	switch {
	case exists(formatFile):
		name, err := durable.ReadFile(root, formatFile, 256)
		if err != nil {
			return "unreadable " + formatFile
		}
		return fmt.Sprintf("%s %q", formatFile, bytes.TrimSpace(name))
	case exists("state/info") && !exists(MetadataDir):
		return "Iggy 0.8 or earlier"
	}
	return ""
}
