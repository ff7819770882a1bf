//go:build system

package linux

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// TestFindCold checks that only cached pages count as warm, with both system calls that report
// this.
func TestFindCold(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 2*ColdStretch + 5000
	_, err = f.Write(make([]byte, size))
	if err := errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM); err != nil { // no read-ahead
		t.Fatal(err)
	}
	if _, err := f.ReadAt(make([]byte, 1), 2*ColdStretch+4500); err != nil {
		t.Fatal(err)
	}
	want := []bool{true, true, false}
	if got := FindCold(int(f.Fd()), size).cold; !slices.Equal(got, want) {
		t.Errorf("cold are %v, want %v", got, want)
	}
	for i, cold := range want {
		if some, err := cachedByMap(int(f.Fd()), int64(i)*ColdStretch); err != nil || some == cold {
			t.Errorf("stretch %d, by mincore: in memory %v, %v", i, some, err)
		}
	}
}
