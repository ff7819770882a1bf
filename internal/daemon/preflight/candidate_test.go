package preflight

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

// TestSystemDirectory checks that no setting lets tierfs mount a system directory. The test uses
// only the names of such directories, with the descriptor of a temporary directory.
func TestSystemDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"kafka/meta.properties": {}, "kafka/t-0/partition.metadata": {}}); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	for _, path := range []string{"/", "/var", "/var/lib", "/etc", "/tmp"} {
		err := candidate{path: path, fd: fd, fixed: "generic"}.refuseSystemDir()
		if err == nil || !strings.Contains(err.Error(), "all users but root") || !strings.Contains(err.Error(), "`tierfs mount "+filepath.Join(path, "kafka")+"`") {
			t.Errorf("%s: %v", path, err)
		}
	}
	for _, path := range []string{"/var/lib/kafka", "/srv", "/mnt", "/data", "/home/kafka", "/variable"} {
		if err := (candidate{path: path, fd: fd}).refuseSystemDir(); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}
