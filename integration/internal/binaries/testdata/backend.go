// Package backend replaces internal/objstore/backend in the variant Race. It opens
// directories only.
package backend

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// Open returns the store in a directory.
func Open(_ context.Context, c location.Config, _ *slog.Logger) (objstore.Store, string, error) {
	if c.Backend != "fs" {
		return nil, "", fmt.Errorf("store.backend: this tierfs is for tests and has no %q", c.Backend)
	}
	s, err := dirstore.Open(c.FS.Path)
	if err != nil {
		return nil, "", fmt.Errorf("store.fs.path: %w", err)
	}
	return s, "fs:" + c.FS.Path, nil
}
