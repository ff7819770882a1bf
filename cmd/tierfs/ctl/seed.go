package ctl

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"
)

// SeedSelection selects the partitions that `tierfs seed` seeds.
type SeedSelection struct {
	Plan     string // path of a reassignment plan
	Names    []string
	Topics   config.TopicFilter
	Number   *uint32 // the partition number, or nil for all
	TopicIDs []string
	DryRun   bool
	Limit    uint32 // most partitions that Topics may match; 0 without --limit
}

// Seed seeds the selected partitions in the mount at point. The result is empty if the broker
// already has all partitions of the plan. A pattern that matches nothing in the store is an error,
// which comes with the result of the other patterns.
func (s SeedSelection) Seed(ctx context.Context, runDir, point string, progress func(admin.Progress)) (admin.SeedResult, error) {
	client, err := Connect(runDir, point)
	if err != nil {
		return admin.SeedResult{}, err
	}
	request, err := s.request(point)
	if err != nil || (request.Topic == "" && len(request.Partitions) == 0) {
		return admin.SeedResult{}, err
	}
	result, err := client.Seed(ctx, request, progress)
	if err != nil || request.Topic == "" {
		return result, err
	}
	names := slices.Clone(result.Present)
	for _, p := range result.Partitions {
		names = append(names, p.Partition)
	}
	if unmatched := s.unmatched(names); len(unmatched) > 0 {
		err = fmt.Errorf("%s: no partition that a running broker shares in the store matches "+
			"%s; `tierfs status --topics` on the other brokers lists their topics", point, s.flags(unmatched))
	}
	return result, err
}

// unmatched returns the patterns that match the topic of none of the partitions.
func (s SeedSelection) unmatched(partitions []string) config.TopicFilter {
	var topics []string
	for _, name := range partitions {
		topics = append(topics, partitionOf(name).Topic)
	}
	return s.Topics.Unmatched(topics)
}

// partitionOf splits a name such as orders-0.
func partitionOf(name string) layout.Partition {
	dash := strings.LastIndexByte(name, '-')
	return layout.Partition{Topic: name[:max(dash, 0)], Number: name[dash+1:]}
}

// request returns the request for the daemon of the mount at point. It has neither a topic nor
// partitions if the broker already has all partitions of the plan.
func (s SeedSelection) request(point string) (request admin.SeedRequest, err error) {
	request.DryRun = s.DryRun
	request.TopicIDs, _, err = kafka.ReadTopics(s.TopicIDs)
	if err != nil {
		return request, human.Usage(err)
	}
	if len(s.Topics) > 0 && s.Plan == "" { // only the daemon can query the store
		request.Topic = s.Topics.Encode()
		request.Number = s.Number
		request.Limit = s.Limit
		err = kafka.CheckLogDir(point, map[string]string{s.Topics[0]: ""})
	} else {
		request.Partitions, err = s.partitions(point)
	}
	return request, err
}

// flags returns some of the patterns and --partition as flags, for messages.
func (s SeedSelection) flags(topics config.TopicFilter) string {
	var flags []string
	if len(topics) > 0 {
		flags = append(flags, topics.String())
	}
	if s.Number != nil {
		flags = append(flags, fmt.Sprintf("--partition %d", *s.Number))
	}
	return strings.Join(flags, " ")
}

// partitions returns the names of the partitions to seed. It omits the partitions of a plan that
// the broker already has.
func (s SeedSelection) partitions(point string) ([]string, error) {
	wanted := map[string]string{}
	for _, name := range s.Names {
		wanted[filepath.Base(name)] = ""
	}
	if s.Plan != "" {
		plan, err := kafka.ReadReassignment(s.Plan)
		if err != nil {
			return nil, err
		}
		node, err := kafka.NodeID(point)
		if err != nil {
			return nil, err
		}
		if wanted = plan.ForNode(node); len(wanted) == 0 {
			return nil, fmt.Errorf("%s: the plan assigns no partition to broker %s, which owns the log directory %s", s.Plan, node, point)
		}
		maps.DeleteFunc(wanted, func(name, _ string) bool {
			return !settings.PartitionMatches(partitionOf(name), s.Topics, s.Number)
		})
		if unmatched := s.unmatched(slices.Collect(maps.Keys(wanted))); len(wanted) == 0 || len(unmatched) > 0 {
			return nil, fmt.Errorf("%s: no partition that the plan assigns to broker %s matches %s", s.Plan, node, s.flags(unmatched))
		}
		for name := range wanted { // skip the replicas that the broker keeps
			if _, err := os.Lstat(filepath.Join(point, name)); err == nil {
				delete(wanted, name)
			}
		}
	}
	if err := kafka.CheckLogDir(point, wanted); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(wanted)), nil
}
