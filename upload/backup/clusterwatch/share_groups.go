package clusterwatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// shareReading is what Kafka reported about the share groups. The keys are their names.
type shareReading struct {
	offsets map[string][]clusterstate.Offset
	errors  map[string]error
	configs configReading
}

// readShareGroups reads the listed share groups and the known ones. Without any, it sends no request,
// so an older broker never gets one that it lacks.
func (c *capture) readShareGroups(ctx context.Context, r *reading, listed []string) {
	previous := map[string][]clusterstate.Offset{}
	for _, g := range c.shareGroups {
		previous[g.Name] = g.Offsets
		listed = append(listed, g.Name)
	}
	names := distinct(listed)
	r.share = shareReading{offsets: map[string][]clusterstate.Offset{}, errors: map[string]error{}}
	r.share.configs = c.readConfigs(ctx, kmsg.ConfigResourceTypeGroupConfig, names)

	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	for batch := range slices.Chunk(names, batchSize) {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, name := range batch {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name})
		}

		// After an error, resp still has the groups of the coordinators that have responded.
		resp, err := req.RequestWith(ctx, c.client)
		for _, name := range batch {
			r.share.errors[name] = cmp.Or(err, errNoResponse)
		}
		if resp == nil {
			continue
		}
		for _, g := range resp.Groups {
			r.share.offsets[g.GroupID], r.share.errors[g.GroupID] = startOffsetsOf(g, previous[g.GroupID])
		}
	}
}

// startOffsetsOf returns a share group's start offsets. A partition for which Kafka reports none keeps
// its previous one: Kafka reports -1 without an error while the share coordinator is unavailable, and
// an error while the partition has no leader (GroupCoordinatorService.readShareGroupStateSummary).
func startOffsetsOf(g kmsg.DescribeShareGroupOffsetsResponseGroup, previous []clusterstate.Offset) (offsets []clusterstate.Offset, _ error) {
	if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
		return nil, err
	}

	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			o := clusterstate.Offset{TopicID: kafka.FormatID(t.TopicID), Partition: p.Partition, Offset: p.StartOffset}
			if p.ErrorCode != 0 || p.StartOffset < 0 {
				o.Offset = -1
				if i, found := slices.BinarySearchFunc(previous, o, clusterstate.CompareOffsets); found {
					o.Offset = previous[i].Offset
				}
			}
			if p.ErrorCode != 0 && o.Offset < 0 {
				return nil, fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, kerr.ErrorForCode(p.ErrorCode))
			}
			offsets = append(offsets, o)
		}
	}
	return offsets, nil
}

// shareGroups adds the share groups.
func (t *transition) shareGroups() {
	t.next.ShareGroupsRead = true
	t.next.ShareGroups = t.advanceGroups(t.previous.ShareGroups, t.share.offsets, t.share.errors)
	for i, g := range t.next.ShareGroups {
		if configs, read := t.share.configs.values[g.Name]; read {
			t.next.ShareGroups[i].Configs = configs.explicit
		}
	}

	configError := firstError("the settings of group", t.share.configs.errors)
	t.fail(clusterstate.PartShareGroups, cmp.Or(firstError("group", t.share.errors), configError))
}
