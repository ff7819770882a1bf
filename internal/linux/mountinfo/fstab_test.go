package mountinfo

import (
	"os"
	"path/filepath"
	"testing"
)

// A directory counts as awaiting its file system only if the nearest entry above it is not mounted.
func TestAwaited(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	fstab := filepath.Join(dir, "fstab")
	text := "# " + dir + "/comment\nUUID=1 / ext4 defaults 0 1\nUUID=2 none swap sw 0 0\n/dev/a " + dir + "/sto\\040re ext4 noatime 0 2\n/dev/b " + dir + " xfs\nproc /proc proc\n"
	if err := os.WriteFile(fstab, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		dir + "/sto re":      dir + "/sto re",
		dir + "/sto re/a/b":  dir + "/sto re",
		dir + "/sto re-else": dir,
		dir + "/comment":     dir,
		"/proc/self":         "",
		"/":                  "",
		"/somewhere":         "",
	} {
		if got, err := Awaited(fstab, path); err != nil || got != want {
			t.Errorf("%s: %q, %v; want %q", path, got, err, want)
		}
	}
	if got, err := Awaited(dir+"/none", "/somewhere"); err != nil || got != "" {
		t.Errorf("without a file: %q, %v", got, err)
	}
}
