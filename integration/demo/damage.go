package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// A cleanup job truncates the oldest segments of one partition, and removes a later one.
const (
	damagedPartition = groupTopic + "-0"
	damagedSegments  = 4
	removedSegment   = damagedSegments + 1
)

func isDamage(p status.Problem) bool { return p.Code == "segments-damaged" }

func (s *story) truncate(ctx context.Context) error {
	s.chapter("A cleanup job takes evicted segments for old log files, truncates some and removes one. The status names the damage.")
	paths, err := filepath.Glob(filepath.Join(s.rig.View(), damagedPartition, "*.log"))
	if err != nil {
		return err
	}
	if len(paths) <= removedSegment+1 {
		return fmt.Errorf("%s has only %d segments", damagedPartition, len(paths))
	}
	for _, path := range paths[:damagedSegments] {
		s.say("$ truncate -s 0 %s", path)
		if err := os.Truncate(path, 0); err != nil {
			return err
		}
	}

	s.say("$ rm %s", paths[removedSegment])
	if err := os.Remove(paths[removedSegment]); err != nil {
		return err
	}

	err = wait.Until(ctx, func() (bool, error) {
		problems, err := s.rig.Daemon.Problems(ctx)
		namesAll := func(p status.Problem) bool {
			return isDamage(p) && strings.Contains(p.Problem, fmt.Sprint(damagedSegments+1, " segments"))
		}
		return slices.ContainsFunc(problems, namesAll), err
	})
	if err != nil {
		return fmt.Errorf("the status reports no damage: %w", err)
	}
	r, err := s.rig.Daemon.Run(ctx, "status", s.rig.View())
	if err != nil {
		return err
	}
	s.say("$ tierfs status %s", s.rig.View())
	problems, _, _ := strings.Cut(r.Stdout, "\n\n")
	for line := range strings.SplitSeq(problems, "\n") {
		s.say("%s", line)
	}
	if !strings.Contains(problems, damagedPartition) {
		return fmt.Errorf("the status does not name %s", damagedPartition)
	}
	return nil
}

func (s *story) repair(ctx context.Context) error {
	s.chapter("The store still has the good segments. One command repairs the log under the running broker.")
	if err := s.show(ctx, "evict", s.rig.View()); err != nil {
		return err
	}
	if err := s.consume(ctx, "read again"); err != nil {
		return err
	}
	err := wait.Until(ctx, func() (bool, error) {
		problems, err := s.rig.Daemon.Problems(ctx)
		return !slices.ContainsFunc(problems, isDamage), err
	})
	if err != nil {
		return fmt.Errorf("the status still reports damage: %w", err)
	}
	return nil
}
