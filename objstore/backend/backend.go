// Package backend opens an object store for other programs. In addition to the backends of tierfs
// it offers the in-memory store "sim", which the tierfs binary does not contain.
package backend

import (
	"context"
	"log/slog"

	"github.com/tierfs/tierfs/internal/store/backend"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/location"
	"github.com/tierfs/tierfs/objstore/sim"
)

// Open returns the bare store (see objstore.Decorate) and a one-line description without secrets.
// The store implements io.Closer if it has resources to release. ctx applies only to the opening.
// Open sends no request; objstore.Probe tests whether the store works.
func Open(ctx context.Context, c location.Config, log *slog.Logger) (objstore.Store, string, error) {
	if c.Backend == "sim" {
		return sim.New(sim.Options{}), "sim: in memory, lost when tierfs exits", nil
	}
	return backend.Open(ctx, c, log)
}
