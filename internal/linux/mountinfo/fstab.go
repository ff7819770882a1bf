package mountinfo

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// Fstab is the path of the file that configures the machine's mounts.
const Fstab = "/etc/fstab"

// Awaited returns the mount point of the file system that contains path according to the file
// fstab, if that file system is not mounted yet. The mount point is path itself or its nearest
// ancestor in fstab. In all other cases, including a missing fstab, the result is "". path must
// be absolute.
func Awaited(fstab, path string) (string, error) {
	b, err := os.ReadFile(fstab)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("configured mounts: %w", err)
	}
	mounts, err := Mounts()
	if err != nil {
		return "", err
	}
	at := ResolveLocal(mounts, path)
	nearest := ""
	for line := range strings.Lines(string(b)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") || !strings.HasPrefix(fields[1], "/") {
			continue
		}
		unescaped, _ := strconv.Unquote(`"` + fields[1] + `"`) // fstab has octal escapes, such as \040
		point := ResolveLocal(mounts, cmp.Or(unescaped, fields[1]))
		if (point == at || strings.HasPrefix(at, point+"/")) && len(point) > len(nearest) {
			nearest = point
		}
	}
	if len(stack(mounts, nearest)) > 0 {
		return "", nil
	}
	return nearest, nil
}
