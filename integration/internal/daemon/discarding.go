package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// BuildDiscarding builds a tierfs that discards every write of at least 64 KiB, as a baseline for
// benchmarks. A broker runs on it as long as its data stays in the mount's page cache.
func BuildDiscarding(ctx context.Context, path string) error {
	const function = "func writeFull(fd int, p []byte, off int64) (int, error) {\n"
	root, err := testserver.ModuleRoot()
	if err != nil {
		return err
	}
	source := filepath.Join(root, "fs/file_write.go")
	code, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	before, after, found := strings.Cut(string(code), function)
	if !found {
		return fmt.Errorf("%s has no line %q", source, function)
	}
	patched, file := path+".go", path+".overlay"
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {source: patched}})
	code = []byte(before + function + "if len(p) >= 64<<10 { return len(p), nil }\n" + after)
	if err := errors.Join(err, os.WriteFile(patched, code, 0o600), os.WriteFile(file, overlay, 0o600)); err != nil {
		return err
	}
	return errors.Join(build(ctx, path, "-overlay", file), os.Remove(file), os.Remove(patched))
}
