package binaries

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// Variant selects how tierfs is built.
type Variant string

const (
	// Release has no build tags.
	Release Variant = "release"
	// CrashPoints lets a test crash or pause the daemon at a step. Unless TIERFS_CRASHPOINTS is set,
	// it behaves like Release, so all tests can share it.
	CrashPoints Variant = "crashpoints"
	// Race is CrashPoints with the race detector. It includes only the directory store, because
	// recompiling the providers' SDKs takes minutes.
	Race Variant = "race"
	// RaceAllStores is Race with all stores.
	RaceAllStores Variant = "race-all-stores"
	// ShortWaits is Release with heartbeats, grace periods and other fixed waits of seconds.
	ShortWaits Variant = "short-waits"
)

const commitPrefix = "commit-"

// Commit returns the variant that is tierfs as it was at a commit.
func Commit(hash string) Variant { return Variant(commitPrefix + hash) }

func (v Variant) build(ctx context.Context, path string) error {
	root, err := testserver.ModuleRoot()
	if err != nil {
		return err
	}
	if hash, ok := strings.CutPrefix(string(v), commitPrefix); ok {
		return buildCommit(ctx, root, path, hash)
	}
	switch v {
	case Release:
		return compile(ctx, root, path)
	case CrashPoints:
		return compile(ctx, root, path, "-tags=crashpoints")
	case Race:
		dirsOnly := filepath.Join(root, "integration/internal/binaries/testdata/backend.go")
		return compileReplaced(ctx, root, path, map[string]string{"internal/objstore/backend/backend.go": dirsOnly}, "-tags=crashpoints", "-race")
	case RaceAllStores:
		return compile(ctx, root, path, "-tags=crashpoints", "-race")
	case ShortWaits:
		return compileShortWaits(ctx, root, path)
	}
	return errors.New("unknown variant")
}

func buildCommit(ctx context.Context, root, path, hash string) (err error) {
	tree, err := os.MkdirTemp("", "tierfs-commit-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tree)) }()
	if err := run(ctx, root, "bash", "-o", "pipefail", "-c", `git archive "$0" | tar -x -C "$1"`, hash, tree); err != nil {
		return err
	}
	return compile(ctx, tree, path)
}

// compileReplaced is compile with other files in place of some files of the module.
func compileReplaced(ctx context.Context, root, path string, replacements map[string]string, flags ...string) error {
	byPath := map[string]string{}
	for file, replacement := range replacements {
		byPath[filepath.Join(root, file)] = replacement
	}
	text, err := json.Marshal(map[string]map[string]string{"Replace": byPath})
	if err != nil {
		return err
	}
	overlay := path + ".overlay"
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		return err
	}
	return compile(ctx, root, path, append(flags, "-overlay", overlay)...)
}

// compile builds the tierfs of the module in root. Omitting debug information cuts the link time by
// a third.
func compile(ctx context.Context, root, path string, flags ...string) error {
	args := append([]string{"build", "-ldflags=-w", "-o", path}, flags...)
	return run(ctx, root, "go", append(args, "./cmd/tierfs")...)
}

func run(ctx context.Context, dir, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
