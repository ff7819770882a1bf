package main

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// The topic that a wrong retention.ms empties, and the name under which it comes back.
const (
	typoTopic      = "clicks"
	typoPartitions = 2
	undoneTopic    = "clicks-old"
)

func (s *story) mistype(ctx context.Context) error {
	s.chapter("A typo: retention.ms=6048 instead of 604800000. Kafka deletes all records of a topic.")
	err := s.store.AwaitPoint(ctx, secondCluster, "the topic "+typoTopic, func(p *clusterstate.Point) bool {
		s.beforeTypo = p.Ended.Truncate(time.Second).Add(time.Second)
		return p.State.TopicNamed(typoTopic) != nil
	})
	if err != nil {
		return err
	}
	if err := wait.Until(ctx, func() (bool, error) { return time.Now().After(s.beforeTypo), nil }); err != nil {
		return err
	}
	if _, err := s.rig.Do(ctx, "alter", "topic="+typoTopic, "config.retention.ms=6048"); err != nil {
		return err
	}
	err = wait.Until(ctx, func() (bool, error) {
		o, err := ledger.New(typoPartitions, 0).Offsets(ctx, s.target(typoTopic))
		return maps.Equal(o.Start, o.End), err
	})
	if err != nil {
		return err
	}
	s.say("%s is empty", typoTopic)
	// An attach in the second after a removal may list the bucket before the history is in it.
	return wait.Until(ctx, func() (bool, error) {
		manifests, err := s.store.Objects("/history-", "")
		return len(manifests) >= typoPartitions, err
	})
}

func (s *story) undo(ctx context.Context) error {
	s.chapter("The backup has a history. The topic comes back as it was before the typo, under another name.")
	err := s.show(ctx, "attach", "--from", s.store.URL(), "--cluster", secondCluster, "--bootstrap-server", s.rig.Bootstrap(),
		"--topic", typoTopic, "--at", s.beforeTypo.UTC().Format(time.RFC3339), "--rename", typoTopic+"="+undoneTopic, s.rig.View())
	if err != nil {
		return err
	}
	r, err := s.rig.Do(ctx, "consume", "topic="+undoneTopic, "ledger="+typoTopic)
	if err != nil {
		return err
	}
	if r.Int("records") != records {
		return fmt.Errorf("%s has %d of %d records", undoneTopic, r.Int("records"), records)
	}
	s.say("read %s: %d records, %s, all correct", undoneTopic, r.Int("records"), size(r.Int("bytes")))
	return nil
}
