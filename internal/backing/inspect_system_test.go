//go:build system

package backing

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/linux"
)

func TestOnlyAnEmptyPrivateFileIsRead(t *testing.T) {
	for content, want := range map[string]error{"": nil, "secret": linux.ErrPrivate} {
		dir, err := os.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		err = errors.Join(dir.Chown(1234, 1234), os.WriteFile(filepath.Join(dir.Name(), "file"), []byte(content), 0o600))
		if err != nil {
			t.Fatal(err)
		}

		got, err := ReadAsOwner(int(dir.Fd()), "file", 100)
		if len(got) > 0 || !errors.Is(err, want) {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}
