package mountctl

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/broker/kafkaconf"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/layout"
)

// SeedSelection selects the partitions that `tierfs plant` seeds.
type SeedSelection struct {
	Plan     string // path of a reassignment plan
	Names    []string
	Topic    string  // a pattern, or "" without --topic
	Number   *uint32 // the partition number, or nil for all
	TopicIDs []string
	DryRun   bool
	Limit    uint32 // most partitions that Topic may match; 0 without --limit
}

// Seed seeds the selected partitions in the mount at point. The result is empty if the broker
// already has all partitions of the plan.
func (s SeedSelection) Seed(ctx context.Context, runDir, point string, progress func(admin.Progress)) (admin.SeedResult, error) {
	client, err := Connect(runDir, point)
	if err != nil {
		return admin.SeedResult{}, err
	}
	request, err := s.request(point)
	if err != nil || request.Topic == "" && len(request.Partitions) == 0 {
		return admin.SeedResult{}, err
	}
	result, err := client.Seed(ctx, request, progress)
	if err == nil && len(result.Partitions)+len(result.Present) == 0 {
		err = fmt.Errorf("%s: no partition that a running broker shares in the store matches "+
			"%s; `tierfs status --topics` on the other brokers lists their topics", point, s.filter())
	}
	return result, err
}

// request returns the request for the daemon of the mount at point. It has neither a topic nor
// partitions if the broker already has all partitions of the plan.
func (s SeedSelection) request(point string) (request admin.SeedRequest, err error) {
	request.DryRun = s.DryRun
	request.TopicIDs, _, err = kafkaconf.ReadTopics(s.TopicIDs)
	if err != nil {
		return request, exitcode.Usage(err)
	}
	if s.Topic != "" && s.Plan == "" { // only the daemon can query the store
		request.Topic = s.Topic
		request.Number = s.Number
		request.Limit = s.Limit
		err = kafkaconf.CheckLogDir(point, map[string]string{s.Topic: ""})
	} else {
		request.Partitions, err = s.partitions(point)
	}
	return request, err
}

// filter returns --topic and --partition as they were given, for messages.
func (s SeedSelection) filter() string {
	var flags []string
	if s.Topic != "" {
		flags = append(flags, fmt.Sprintf("--topic %q", s.Topic))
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
		plan, err := kafkaconf.ReadReassignment(s.Plan)
		if err != nil {
			return nil, err
		}
		node, err := kafkaconf.NodeID(point)
		if err != nil {
			return nil, err
		}
		if wanted = plan.ForNode(node); len(wanted) == 0 {
			return nil, fmt.Errorf("%s: the plan assigns no partition to broker %s, which owns the log directory %s", s.Plan, node, point)
		}
		maps.DeleteFunc(wanted, func(name, _ string) bool {
			dash := strings.LastIndexByte(name, '-')
			return !settings.PartitionMatches(layout.Partition{Topic: name[:dash], Number: name[dash+1:]}, s.Topic, s.Number)
		})
		if len(wanted) == 0 {
			return nil, fmt.Errorf("%s: no partition that the plan assigns to broker %s matches %s", s.Plan, node, s.filter())
		}
		for name := range wanted { // skip the replicas that the broker keeps
			if _, err := os.Lstat(filepath.Join(point, name)); err == nil {
				delete(wanted, name)
			}
		}
	}
	if err := kafkaconf.CheckLogDir(point, wanted); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(wanted)), nil
}
