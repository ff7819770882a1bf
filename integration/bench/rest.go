package main

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

const (
	restWork  = 3 * time.Second  // duration of the initial load
	restQuiet = 10 * time.Second // idle time after the load
)

// atRest measures the memory of the supervisor and the daemon some time after a load. It reports
// their own memory (anonymous and shared), and the total with mapped files, which are mostly their
// executable.
func (t *takeoverRun) atRest(ctx context.Context) ([]row, error) {
	// Both processes map the same pages of the executable, so only the daemon's goal includes them.
	roles := []struct {
		role, name, goal string
		goalRow          int // index into sizes
	}{
		{daemon.Supervisor, "supervisor", "at most 20 MiB", 1},
		{daemon.Serves, "daemon", "at most 150 MiB", 0},
	}
	sizes := []struct {
		name  string
		lines []string // of /proc/PID/status
	}{
		{"RSS", []string{"RssAnon", "RssShmem", "RssFile"}},
		{"RSS without mapped files", []string{"RssAnon", "RssShmem"}},
		{"locked address space", []string{"VmLck"}},
	}
	var rows []row
	for _, r := range roles {
		for _, size := range sizes {
			rows = append(rows, row{what: "idle " + r.name + " after takeovers: " + size.name, unit: "MiB"})
		}
		rows[len(rows)-len(sizes)+r.goalRow].goal = r.goal
	}
	for range t.b.rounds {
		if err := t.workAndRest(ctx); err != nil {
			return nil, err
		}
		for i, r := range roles {
			for k, size := range sizes {
				sum := 0.0
				for _, line := range size.lines {
					mib, err := memoryOf(t.v.d, r.role, line)
					if err != nil {
						return nil, err
					}
					sum += mib
				}
				one := &rows[len(sizes)*i+k]
				one.lefts = append(one.lefts, sum)
			}
		}
		if _, err := t.load.request(ctx, requestWork); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// workAndRest returns when the load is at rest and has been for a while.
func (t *takeoverRun) workAndRest(ctx context.Context) error {
	if err := pause(ctx, restWork); err != nil {
		return err
	}
	if _, err := t.load.request(ctx, requestRest); err != nil {
		return err
	}
	return pause(ctx, restQuiet)
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
