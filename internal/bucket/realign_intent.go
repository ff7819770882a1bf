package bucket

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/objstore"
)

// This file defines the objects in which `tierfs realign` notes its work in progress:
//
//	{prefix}/_realign/{cluster}/intent-{topic id}-{partition}  a [RealignIntent], in an envelope
//	{prefix}/_realign/{cluster}/lease-{random id}              rewritten while a command runs
//
// Mounts and attach read the intents only to learn the original replication factor of a topic.

// RealignDir is not a valid name of a volume, so versions without the command ignore it.
const RealignDir = "_realign"

var realignFormat = EnvelopeFormat{
	Version: 1, MaxStored: 64 << 10, MaxPlain: 64 << 10,
	Corrupt: objstore.Fault(errors.New("corrupt or truncated intent")),
	Newer:   errors.New("the intent was written by a later version of tierfs"),
}

// RealignIntent is in the store from before the first reassignment of a partition until after the last one.
// It never changes.
type RealignIntent struct {
	Topic     string  `json:"topic"`
	TopicID   string  `json:"topic_id"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"` // the original brokers, in their order
	Replace   []int32 `json:"replace"`  // those that are removed and added again, one at a time
	Leader    int32   `json:"leader"`   // the broker whose replica is kept
	// Spare is the broker that has an additional replica meanwhile, or nil.
	Spare *int32 `json:"spare,omitempty"`
}

// Name returns the name of the partition's directory.
func (in RealignIntent) Name() string { return fmt.Sprint(in.Topic, "-", in.Partition) }

// IsSpare reports whether a broker is the spare one.
func (in RealignIntent) IsSpare(broker int32) bool { return in.Spare != nil && *in.Spare == broker }

// Explains reports whether a step of the realignment leads to these replicas: at most one replaced
// broker is missing, and only the spare one is added.
func (in RealignIntent) Explains(replicas []int32) bool {
	missing := slices.DeleteFunc(slices.Clone(in.Replicas), func(b int32) bool { return slices.Contains(replicas, b) })
	unknown := func(b int32) bool { return !slices.Contains(in.Replicas, b) && !in.IsSpare(b) }
	if len(missing) > 1 || slices.ContainsFunc(replicas, unknown) {
		return false
	}
	return len(missing) == 0 || slices.Contains(in.Replace, missing[0])
}

func decodeRealignIntent(b []byte) (in RealignIntent, err error) {
	if err := realignFormat.Decode(b, &in); err != nil {
		return in, err
	}
	brokers := slices.Compact(slices.Sorted(slices.Values(in.Replicas)))
	distinct := len(brokers) == len(in.Replicas) && !slices.ContainsFunc(brokers, in.IsSpare)
	if in.Topic == "" || len(brokers) < 2 || !distinct {
		return in, realignFormat.Corrupt
	}
	return in, nil
}

// RealignJournal is the place of one cluster's objects.
type RealignJournal struct {
	Store           *Bucket
	Prefix, Cluster string
}

func (j RealignJournal) key(name string) string {
	return JoinKey(j.Prefix, RealignDir, fmt.Sprintf("%016x", xxh3.HashString(j.Cluster)), name)
}

// LeasePrefix returns the key prefix of the leases.
func (j RealignJournal) LeasePrefix() string { return j.key("lease-") }

// Key returns the key of an intent.
func (j RealignJournal) Key(in RealignIntent) string {
	return j.key(fmt.Sprint("intent-", in.TopicID, "-", in.Partition))
}

// Put stores an intent.
func (j RealignJournal) Put(ctx context.Context, in RealignIntent) error {
	return realignFormat.Put(ctx, j.Store, j.Key(in), in)
}

// Objects lists the intents and the leases.
func (j RealignJournal) Objects(ctx context.Context) (all []objstore.Info, err error) {
	for _, prefix := range []string{j.key("intent-"), j.LeasePrefix()} {
		err := objstore.EachPage(ctx, j.Store, prefix, func(page []objstore.Info) error {
			all = append(all, page...)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Intents returns all intents. It fails if one cannot be read.
func (j RealignJournal) Intents(ctx context.Context) (all []RealignIntent, err error) {
	err = objstore.EachPage(ctx, j.Store, j.key("intent-"), func(page []objstore.Info) error {
		for _, o := range page {
			switch in, err := GetEnvelope(ctx, realignFormat, j.Store, o.Key, o.Size, decodeRealignIntent); {
			case errors.Is(err, objstore.ErrNotFound):
			case err != nil:
				return fmt.Errorf("read %s: %w", o.Key, err)
			case j.Key(in) == o.Key: // a copy under another name would never be deleted
				all = append(all, in)
			}
		}
		return nil
	})
	return all, err
}
