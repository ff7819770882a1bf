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

// Consistent runs `tierfs check` on what is left in a source and its store when the daemon has
// ended. The error has each finding that contains none of the announced texts. A source that tierfs
// has never served has nothing to be checked.
func (d *Daemon) Consistent(source string, announced ...string) error {
	if _, err := os.Lstat(filepath.Join(source, ".tierfs")); err != nil {
		return nil
	}
	// The context of a test is already canceled when its cleanup functions run.
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout())
	defer cancel()
	r, err := d.Run(ctx, "check", "--all", "--config", d.Config(), source)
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
