package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/upload/evict"
)

// Rehydrate implements admin.Daemon.
func (c *volumeCommands) Rehydrate(ctx context.Context, what admin.RehydrateRequest, progress func(admin.Progress)) (admin.RehydrateResult, error) {
	o := evict.RehydrateOptions{
		Off: what.Off, Bandwidth: what.Bandwidth, Resumed: what.Resumed,
		Progress: func(done, total int64) { progress(admin.Progress{Done: done, Total: total}) },
	}
	filter := config.DecodeTopicFilter(what.Topic)
	if !what.Off || !slices.Contains(filter, "*") {
		o.Topics = filter.Func()
	}
	r, err := c.background.Evictor.Rehydrate(ctx, o)
	result := admin.RehydrateResult{
		Segments: r.Back.Segments, Bytes: r.Back.Bytes, Partitions: r.Partitions, Deleted: r.GivenUp.Segments, Stayed: []admin.Stayed{},
		AllTopics: what.Off && o.Topics == nil,
	}
	for _, why := range slices.SortedFunc(maps.Keys(r.Stayed), cmp.Compare) {
		result.Stayed = append(result.Stayed, admin.Stayed{Reason: string(why), Segments: r.Stayed[why].Segments, Bytes: r.Stayed[why].Bytes})
	}
	var noSpace *evict.NoSpaceError
	switch {
	case errors.Is(err, evict.ErrNoTopic):
		err = settings.NoTopicError(c.settings.initial.Mount.Mountpoint, filter[0], topicNames(c.volume))
	case errors.As(err, &noSpace) && r.Back.Segments == 0:
		err = fmt.Errorf("%s: not enough free space: rehydrating %s needs %s, but only %s is free until the disk is %d %% full; nothing was changed. Free some space, or choose fewer topics with --topic",
			c.settings.initial.Mount.Source, human.Quantity(int64(noSpace.Segments), "segment"),
			human.Size(noSpace.Need), human.Size(noSpace.Free), noSpace.Percent)
	case err != nil:
		err = fmt.Errorf("%w; rehydrated %s so far; run the command again to continue", err, human.Segments(r.Back.Segments, r.Back.Bytes))
	}
	return result, err
}
