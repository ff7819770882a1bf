package daemon

import (
	"os"
	"path/filepath"
	"strings"
)

// nameThreads renames the threads that the kernel has named after /proc/self/exe or /proc/self/fd/N,
// so that top, pgrep and perf show tierfs. A new thread inherits the name of its creator. A failure
// affects only those tools.
func nameThreads() {
	paths, _ := filepath.Glob("/proc/self/task/*/comm") // the pattern is valid
	for _, path := range paths {
		name, err := os.ReadFile(path)
		if rest := strings.Trim(string(name), "0123456789\n"); err == nil && (rest == "" || rest == "exe") {
			_ = os.WriteFile(path, []byte("tierfs"), 0)
		}
	}
}
