package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Consistent runs `tierfs check` on a backing directory and its store after the daemon has exited.
// The error lists each finding that contains none of the announced strings. A directory that tierfs
// has never served is not checked.
func (d *Daemon) Consistent(backingDir string, announced ...string) error {
	if _, err := os.Lstat(filepath.Join(backingDir, ".tierfs")); err != nil {
		return nil
	}
	// The context of a test is already canceled when its cleanup functions run.
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout())
	defer cancel()
	r, err := d.Run(ctx, "check", "--all", "--config", d.Config(), backingDir)
	if err != nil {
		return fmt.Errorf("tierfs check at the end: %w", err)
	}
	lines := strings.Split(strings.TrimSpace(r.Stdout), "\n")
	if last := lines[len(lines)-1]; r.Code > 1 || !strings.HasSuffix(strings.TrimSuffix(last, "s"), " finding") {
		return fmt.Errorf("tierfs check at the end: exit status %d: %s%s", r.Code, r.Stdout, r.Stderr)
	}
	for _, finding := range lines[:len(lines)-1] {
		if !slices.ContainsFunc(announced, func(text string) bool { return strings.Contains(finding, text) }) {
			err = errors.Join(err, fmt.Errorf("tierfs check at the end finds %s", finding))
		}
	}
	return err
}
