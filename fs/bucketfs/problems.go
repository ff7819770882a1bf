package bucketfs

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/logging"
)

// logInterval is the minimum time between two log lines about the same problem.
const logInterval = time.Minute

// problems logs errors and findings, and remembers the errors for the exit status.
type problems struct {
	log   *slog.Logger
	limit *logging.KeyLimiter[string] // by the key of a problem

	mu    sync.Mutex
	first error
}

// fail records an error. Errors with the same key count as one problem.
func (p *problems) fail(key string, err error) {
	p.mu.Lock()
	if p.first == nil {
		p.first = err
	}
	p.mu.Unlock()
	if p.limit.Allow(key) {
		p.log.Error("cannot read from the store", "err", err)
	}
}

// note logs a finding of the catalog.
func (p *problems) note(f catalog.Finding) {
	level := slog.LevelWarn
	if f.Kind.Severity() == catalog.Notice && f.Kind != catalog.Pending &&
		f.Kind != catalog.LeftOut && f.Kind != catalog.RemoteStorage {
		level = slog.LevelInfo
	}
	if p.limit.Allow(f.String()) {
		p.log.Log(context.Background(), level, f.String(), "finding", f.Kind)
	}
}

// err returns nil if nothing has failed.
func (p *problems) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.first == nil {
		return nil
	}
	return fmt.Errorf("some data could not be read, and the log has each error; the first was: %w", p.first)
}
