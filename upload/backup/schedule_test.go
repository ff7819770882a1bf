package backup_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// timedVolume records the seconds at which rounds begin.
type timedVolume struct {
	*backuptest.Volume
	began  time.Time
	rounds []int
}

func (v *timedVolume) Prepare(context.Context) error {
	v.rounds = append(v.rounds, int(time.Since(v.began).Seconds()))
	return nil
}

func TestRoundsFollowThePoints(t *testing.T) {
	late := func(by time.Duration) func(context.Context) time.Time {
		return func(context.Context) time.Time { return time.Now().Add(-by).Truncate(interval) }
	}
	hangs := func(ctx context.Context) time.Time {
		<-ctx.Done()
		return time.Time{}
	}
	for what, tc := range map[string]struct {
		newest     func(context.Context) time.Time
		checkpoint time.Duration
		removal    time.Duration
		want       []int
	}{
		"prompt":                     {late(time.Second), 5 * time.Second, time.Hour, []int{1, 5, 65, 125}},
		"a transaction delays them":  {late(10 * time.Second), 5 * time.Second, time.Hour, []int{1, 15, 75, 135}},
		"the writer's clock is slow": {late(time.Hour), 5 * time.Second, time.Hour, []int{1, 24, 84, 144}},
		"the writer's clock is fast": {late(-time.Hour), 5 * time.Second, time.Hour, []int{1, 5, 65, 125}},
		"the store hangs":            {hangs, 5 * time.Second, time.Hour, []int{1, 24, 84, 144}},
		"no checkpoints":             {late(0), time.Hour, time.Hour, []int{1, 24, 84, 144}},
		"a removal does not wait":    {late(0), time.Hour, 62 * time.Second, []int{1, 24, 63, 84, 144}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 170*time.Second)
			defer cancel()
			unsaved := make(chan struct{}, 1)
			defer time.AfterFunc(tc.removal, func() { unsaved <- struct{}{} }).Stop()
			v := &timedVolume{Volume: backuptest.NewVolume("v"), began: time.Now()}
			points := &backup.Points{Newest: tc.newest, Checkpointed: func() time.Time { return time.Now().Truncate(tc.checkpoint) }}
			backup.New(backup.Options{Volume: v, Store: bucket.Plain(sim.New(sim.Options{})), Interval: interval, Points: points, Unsaved: unsaved}).Run(ctx)
			if !slices.Equal(v.rounds, tc.want) {
				t.Errorf("%s: the rounds began at the seconds %v, want %v", what, v.rounds, tc.want)
			}
		})
	}
}
