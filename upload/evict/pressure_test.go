package evict

import (
	"testing"

	"golang.org/x/sys/unix"
)

// diskOf gives plausible sizes or an error, and over gives the bytes above a percentage.
func TestDiskOf(t *testing.T) {
	fd, err := unix.Open(t.TempDir(), unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	d, err := diskOf(fd)
	if err != nil || d.Used <= 0 || d.Total <= d.Used {
		t.Errorf("%+v, %v", d, err)
	}
	if _, err := diskOf(-1); err == nil {
		t.Error("a closed descriptor has a size")
	}
	if n := (Disk{Used: 95, Total: 100}).over(80); n != 15 {
		t.Errorf("over: %d", n)
	}
}
