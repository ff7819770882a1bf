package linux

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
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

// procWithDescriptors returns a stand-in for /proc, whose only process has a file open n times.
func procWithDescriptors(t *testing.T, n int) string {
	t.Helper()
	_, file := newBackingDir(t)
	links := fstest.MapFS{}
	for fd := range n {
		links[fmt.Sprint("5000001/fd/", fd)] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(file)}
	}
	proc := t.TempDir()
	if err := os.CopyFS(proc, links); err != nil {
		t.Fatal(err)
	}
	return proc
}

// On a busy machine, the inspection of a process with many files takes long, and still succeeds.
func TestSlowInspectionSucceeds(t *testing.T) {
	const descriptors = 200 // more than one batch
	proc := procWithDescriptors(t, descriptors)
	synctest.Test(t, func(t *testing.T) {
		inspected := 0
		_, ok, err := findProcess(proc, []string{"fd"}, func(inode, uint16) bool {
			time.Sleep(time.Second)
			inspected++
			return false
		})
		if ok || err != nil || inspected != descriptors {
			t.Errorf("got %v, %v after %d links", ok, err, inspected)
		}
	})
}

// A process that cannot be inspected may have the files open, so the scan fails and names it.
func TestStalledInspectionFails(t *testing.T) {
	proc := procWithDescriptors(t, 1)
	synctest.Test(t, func(t *testing.T) {
		unblock := make(chan bool)
		defer close(unblock)
		_, _, err := findProcess(proc, []string{"fd"}, func(inode, uint16) bool { return <-unblock })
		if err == nil || !strings.Contains(err.Error(), "process 5000001") {
			t.Errorf("got %v", err)
		}
	})
}
