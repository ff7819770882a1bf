package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// shareGroupOffsets is [Kafka.GroupOffsets] for a share group.
func (c *Client) shareGroupOffsets(ctx context.Context, group string) (map[Partition]int64, error) {
	described, err := c.admin.DescribeShareGroupOffsets(ctx, group)
	offsets := map[Partition]int64{}
	described[group].Offsets.Each(func(o kadm.ShareOffset) {
		err = cmp.Or(err, o.Err)
		if o.StartOffset >= 0 {
			offsets[Partition{o.Topic, o.Partition}] = o.StartOffset
		}
	})
	return offsets, shareGroupError(cmp.Or(err, described[group].Err))
}

// alterShareGroupOffsets is [Kafka.CommitOffsets] for a share group.
func (c *Client) alterShareGroupOffsets(ctx context.Context, group string, offsets kadm.Offsets) error {
	altered, err := c.admin.AlterShareGroupOffsets(ctx, group, offsets)
	return shareGroupError(cmp.Or(err, altered.Error()))
}

// shareGroupError explains the errors with which a cluster refuses a share group.
func shareGroupError(err error) error {
	switch {
	case errors.Is(err, kerr.NonEmptyGroup):
		return ErrGroupActive
	case errors.Is(err, kerr.GroupIDNotFound): // Kafka creates the group only from 4.2 on
		return fmt.Errorf("the name belongs to another type of group, or the target has Kafka 4.1, "+
			"in which a share consumer must have joined and left first: %w", err)
	case errors.Is(err, kerr.UnsupportedVersion):
		return fmt.Errorf("the target has no share groups; enable the feature share.version: %w", err)
	}
	return classify(err)
}

// AddGroupConfigs implements [Kafka].
func (c *Client) AddGroupConfigs(ctx context.Context, g attachplan.Group) error {
	const resourceType = kmsg.ConfigResourceTypeGroupConfig
	describe := kmsg.NewPtrDescribeConfigsRequest()
	describe.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: resourceType, ResourceName: g.Name}}
	described, err := describe.RequestWith(ctx, c.raw)
	if err != nil {
		return err
	}

	missing := maps.Clone(g.Configs)
	for _, r := range described.Resources {
		err = cmp.Or(err, codeError(r.ErrorCode, r.ErrorMessage))
		for _, config := range r.Configs {
			if config.Source == kmsg.ConfigSourceGroupConfig {
				delete(missing, config.Name)
			}
		}
	}
	if err != nil {
		return err
	}

	// Each setting has its own request, so that one which the target refuses does not stop the others.
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
		alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: resourceType, ResourceName: g.Name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: new(missing[name])}},
		}}
		altered, failed := alter.RequestWith(ctx, c.raw)
		if failed != nil {
			return failed
		}
		for _, r := range altered.Resources {
			if refused := codeError(r.ErrorCode, r.ErrorMessage); refused != nil {
				err = errors.Join(err, fmt.Errorf("%s=%s: %w", name, missing[name], refused))
			}
		}
	}
	return err
}
