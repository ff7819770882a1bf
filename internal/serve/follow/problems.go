package follow

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/logging"
)

// logInterval is the least time between two log lines about the same problem.
const logInterval = 10 * time.Minute

// problems logs what recurs at every poll or request, without flooding the log.
type problems struct {
	log   *slog.Logger
	limit *logging.KeyLimiter[[2]string] // by message and subject
}

func newProblems(log *slog.Logger) *problems {
	return &problems{log: log, limit: logging.NewKeyLimiter[[2]string](logInterval)}
}

// report logs a problem of a topic or a partition, or of the store if the subject is empty.
func (p *problems) report(level slog.Level, message, subject string, err error) {
	if !p.limit.Allow([2]string{message, subject}) {
		return
	}
	if subject != "" {
		err = fmt.Errorf("%s: %w", subject, err)
	}
	p.log.Log(context.Background(), level, message, "err", err)
}

// note logs the findings that may mean missing records.
func (p *problems) note(findings []catalog.Finding) {
	for _, f := range findings {
		if f.Kind.Severity() != catalog.Notice || f.Kind == catalog.RemoteStorage || f.Kind == catalog.LeftOut {
			p.report(slog.LevelWarn, "the store has a finding of the kind "+string(f.Kind), f.Partition, errors.New(f.Text))
		}
	}
}
