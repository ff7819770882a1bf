package ctl

import (
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/recovery/attach"
)

// PastOf returns the ranges that `tierfs cat --at` prints of a topic.
func PastOf(t attach.PastTopic) *cat.Past {
	past := &cat.Past{TopicID: t.ID}
	for _, l := range t.Logs {
		past.Ranges = append(past.Ranges, cat.Range{Start: l.Start, End: l.End, Losses: l.Losses, PointEpoch: l.PointEpoch})
	}
	return past
}
