package volume

import (
	"testing"
	"unsafe"
)

// A volume may have a million segments, and lookups of their sidecar files add two million Files.
// Each byte of a File then costs a megabyte, and 145 bytes take as much memory as 160.
func TestFileSize(t *testing.T) {
	if size := unsafe.Sizeof(File{}); size > 144 {
		t.Errorf("a File has %d bytes", size)
	}
}
