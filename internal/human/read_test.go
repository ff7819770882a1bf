package human

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadLimit(t *testing.T) {
	const limit = 1 << 20
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, make([]byte, limit), 0o600); err != nil {
		t.Fatal(err)
	}
	if b, err := ReadBytes(file, limit); err != nil || len(b) != limit {
		t.Errorf("a file at the limit: %d bytes, %v", len(b), err)
	}

	if err := os.Truncate(file, limit+1); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{file, "/dev/zero"} {
		_, err := ReadBytes(name, limit)
		if !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "1 MiB") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
