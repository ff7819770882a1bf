package fs

import (
	"os"
	"path/filepath"
	"testing"
)

// Before Linux 6.8, the kernel's default limit determines the size of the write-back reserve.
func TestOwnDirtyLimit(t *testing.T) {
	for name, tc := range map[string]struct {
		bytes, ratio string
		want         int64
	}{
		"a share of the memory": {"0\n", "20\n", 2 << 20},
		"bytes":                 {"104857600\n", "0\n", 1 << 20},
	} {
		dir := t.TempDir() + "/"
		check(t, os.WriteFile(filepath.Join(dir, "dirty_bytes"), []byte(tc.bytes), 0o600))
		check(t, os.WriteFile(filepath.Join(dir, "dirty_ratio"), []byte(tc.ratio), 0o600))
		if got, err := defaultDirtyLimit(dir, 1000<<20); got != tc.want || err != nil {
			t.Errorf("%s: %d, %v, want %d", name, got, err, tc.want)
		}
	}
	if _, err := OwnDirtyLimit(); err != nil {
		t.Error(err)
	}
}

// The dirty page limit shrinks while memory is scarce, but never to zero.
func TestDirtyHeadroom(t *testing.T) {
	for headroom, want := range map[int64]int64{64 << 20: 32 << 20, 8 << 20: 8 << 20, -1: minDirtyLimit} {
		if got := (dirtyLimit{maxBytes: 32 << 20, headroom: func() int64 { return headroom }}).bytes(); got != want {
			t.Errorf("with a headroom of %d: %d, want %d", headroom, got, want)
		}
	}
}
