package openfiles

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

// newBackingDir creates a backing directory with one segment.
func newBackingDir(t *testing.T) (backingDir, file string) {
	t.Helper()
	backingDir = t.TempDir()
	if err := os.MkdirAll(filepath.Join(backingDir, "orders-0"), 0o700); err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(backingDir, "orders-0", "00000000000000000000.log")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	return backingDir, file
}

// The scan never reads the links of a kernel thread, so it cannot time out on one.
func TestScanSkipsKernelThreads(t *testing.T) {
	_, file := newBackingDir(t)
	proc, link := t.TempDir(), &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(file)}
	if err := os.CopyFS(proc, fstest.MapFS{ // these ids are above the kernel's limit
		"5000001/statm": {Data: []byte("0 0 0 0 0 0 0\n")}, "5000001/fd/3": link,
		"5000002/statm": {Data: []byte("660 240 216 19 0 89 0\n")}, "5000002/fd/3": link,
	}); err != nil {
		t.Fatal(err)
	}
	u, ok, err := findProcess(proc, []string{"fd"}, func(inode, uint16) bool { return true })
	if !ok || err != nil || u.PID != 5000002 {
		t.Errorf("got %v, %v, %v", u, ok, err)
	}
}
