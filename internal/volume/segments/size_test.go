package segments

import (
	"testing"
	"unsafe"
)

// A volume may have a million segments, and lookups of their sidecar files add two million Files.
// Each byte of a File then costs a megabyte, and 241 bytes take as much memory as 256.
func TestFileSize(t *testing.T) {
	if size := unsafe.Sizeof(File{}); size > 240 {
		t.Errorf("a File has %d bytes", size)
	}
}
