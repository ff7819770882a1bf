package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// Serdes runs serdes.py, which describes its arguments, and returns its output.
func Serdes(ctx context.Context, args ...string) ([]byte, error) {
	root, err := testserver.ModuleRoot()
	if err != nil {
		return nil, err
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "python3", append([]string{filepath.Join(root, "integration/internal/clients/serdes.py")}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(root, "build/clients/python"))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("serdes.py %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}
