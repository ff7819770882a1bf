package gc

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Partition identifies a partition by the name of its directory and by its topic's id.
type Partition struct{ Name, TopicID string }

// findAttached returns [Plan.Attached]. It cannot see an attach into another bucket, nor one that has
// referenced no shared upload and whose confirmation has expired.
func (s *survey) findAttached(ctx context.Context) (map[Partition]uint64, error) {
	attached := map[Partition]uint64{}
	for dir, v := range s.remaining {
		if v.Clone() {
			continue
		}
		// The credentials may not cover another prefix.
		if err := s.addConfirmed(ctx, attached, dir); err != nil && !errors.Is(err, objstore.ErrAuth) {
			return nil, err
		}
	}
	return attached, s.addReferenced(ctx, attached)
}

// findDeleted returns [Plan.DeletedTopics].
func (s *survey) findDeleted(ctx context.Context) (map[string]bool, error) {
	topics, _, err := s.catalog.Topics(ctx)
	deleted := map[string]bool{}
	for _, t := range topics {
		if t.Cluster == s.cluster && t.Clone == nil && !t.Deleted.IsZero() {
			deleted[t.ID] = true
		}
	}
	return deleted, err
}

// addConfirmed adds the partitions in the confirmations of the volume with a key prefix.
func (s *survey) addConfirmed(ctx context.Context, attached map[Partition]uint64, dir string) error {
	ids, err := attachplan.List(ctx, s.Store, "", dir)
	for _, id := range ids {
		c, err := attachplan.Read(ctx, s.Store, "", dir, id)
		undecodable := errors.Is(err, attachplan.ErrInvalid) ||
			errors.Is(err, attachplan.ErrNewer) || errors.Is(err, codec.ErrKey)
		if undecodable || objstore.IsObjectFault(err) {
			continue
		} else if err != nil {
			return err
		}
		confirmed := map[string]bool{}
		for _, p := range c.Partitions {
			confirmed[p.Name] = true
		}
		for _, e := range c.Plan.ForNode(c.Node) {
			if confirmed[e.Dir()] && s.remaining[dir].HasReplica(e.Dir()) {
				p := Partition{e.SourceDir(), e.Topic.SourceID}
				attached[p] = max(attached[p], uint64(e.Partition.End))
			}
		}
	}
	return err
}

// addReferenced adds the partitions whose shared uploads an attached topic uses. Keys have no topic
// id, so it reads that from one upload of each topic and attach. That id says nothing about an upload
// which the removed cluster has attached itself.
func (s *survey) addReferenced(ctx context.Context, attached map[Partition]uint64) error {
	type source struct {
		topic string
		shift kafka.Shift
	}
	topicIDs := map[source]string{}
	for _, u := range s.shared.uploads {
		for _, r := range u.refs {
			isAttach := r.named && r.by.Shift != 0 && !s.clones[r.by.Volume]
			if !isAttach || u.outside || u.removedShift() != 0 {
				continue
			}
			key := source{catalog.TopicOf(u.partition), r.by.Shift}
			if topicIDs[key] == "" {
				info, err := s.Store.Head(ctx, u.stem.Log())
				if unlessUnreadable(err) != nil {
					return err
				}
				topicIDs[key] = info.Metadata[layout.TopicIDKey]
			}
			p := Partition{u.partition, topicIDs[key]}
			attached[p] = max(attached[p], r.reach)
		}
	}
	return nil
}
