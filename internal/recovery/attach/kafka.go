// Package attach makes topics in a store topics of a running Kafka cluster.
//
// [Generate] writes a plan from the catalog and the saved cluster state. [Prepare] has the mounts
// build the plan's directories. [Execute] creates the topics over those directories, verifies every
// replica, and restores ACLs and group offsets. [Run] does all three.
//
// The package writes nothing to a store but its requests to the mounts, and never deletes a topic.
package attach

import (
	"context"
	"errors"
	"strconv"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Kafka is the target cluster. No method creates a topic implicitly. Methods that return a map of
// errors have an entry only for each item that failed.
type Kafka interface {
	// Describe returns the cluster with the named topics that exist, or with all if topics is nil.
	Describe(ctx context.Context, topics []string) (*Cluster, error)
	// BrokerConfigs returns the effective settings of a broker.
	BrokerConfigs(ctx context.Context, node int32) (map[string]string, error)
	// TopicConfigs returns, for each topic, the settings that are set on it.
	TopicConfigs(ctx context.Context, topics []string) (map[string]map[string]string, error)
	// CreateTopics creates topics with the plan's assignments and settings.
	CreateTopics(ctx context.Context, topics []*attachplan.Topic, validateOnly bool) (Creation, error)
	// LogDirs returns a broker's log directories, of which it has at least one. It is called in parallel.
	LogDirs(ctx context.Context, node int32) (kafkaclient.LogDirs, error)
	// PinLogDir makes a broker create future replicas of the partitions in a log directory.
	PinLogDir(ctx context.Context, node int32, dir string, partitions []Partition) error
	// Offsets returns the offsets of those of the partitions that a broker has loaded, whether it
	// is their leader or a follower.
	Offsets(ctx context.Context, node int32, partitions []Partition) (map[Partition]Offsets, error)
	// DeleteRecords advances log start offsets.
	DeleteRecords(ctx context.Context, before map[Partition]int64) (map[Partition]error, error)
	// ACLs returns all ACLs. It fails with ErrNoAuthorizer if the cluster cannot have any.
	ACLs(ctx context.Context) ([]attachplan.ACL, error)
	// ClientNames returns the ids of the groups and the transactional ids, by their resource type in ACLs.
	ClientNames(ctx context.Context) (map[string][]string, error)
	// CreateACLs creates ACLs. An ACL that exists is not an error.
	CreateACLs(ctx context.Context, acls []attachplan.ACL) error
	// ActiveGroups reports for each group whether it has members.
	ActiveGroups(ctx context.Context) (map[string]bool, error)
	// GroupOffsets returns the offsets that a group has committed, or a share group's start offsets.
	GroupOffsets(ctx context.Context, group attachplan.Group) (map[Partition]int64, error)
	// CommitOffsets commits offsets without a leader epoch. It fails with ErrGroupActive, and
	// changes nothing, if the group has members.
	CommitOffsets(ctx context.Context, group attachplan.Group, offsets []attachplan.GroupOffset) error
	// AddGroupConfigs sets those of a group's planned settings that are not set on it.
	AddGroupConfigs(ctx context.Context, group attachplan.Group) error
}

// Creation is the response to [Kafka.CreateTopics].
type Creation struct {
	// Failed has the errors by topic. An error wraps ErrExists if the name is taken, ErrThrottled if a
	// quota delays the topic, and ErrTransient if the outcome is unknown.
	Failed map[string]error
	// Defaults has the values that the controller reports for settings that are not set on a topic.
	Defaults map[string]string
}

// These errors classify the responses of a [Kafka].
var (
	ErrExists       = errors.New("the topic exists")
	ErrTransient    = errors.New("temporary failure")
	ErrThrottled    = errors.New("the controller mutation quota is exceeded")
	ErrNoAuthorizer = errors.New("the cluster has no authorizer")
	ErrGroupActive  = errors.New("the group has active members")
)

// Cluster is the metadata of the target cluster.
type Cluster struct {
	ID      string
	Brokers []Broker // the running ones, by ascending node id
	// Topics has the partitions of each topic by number. It excludes Kafka's internal topics.
	Topics   map[string][]Replicas
	TopicIDs map[string]string // by name
}

// Broker is a running broker.
type Broker struct {
	Node int32
	Rack string // empty if it has none
}

// Replicas is the state of one partition.
type Replicas struct {
	Leader        int32 // -1 if there is none
	Assigned, ISR []int32
}

// Partition names a partition of the target cluster.
type Partition struct {
	Topic  string
	Number int32
}

func (p Partition) String() string { return p.Topic + "-" + strconv.Itoa(int(p.Number)) }

func partitionOf(e attachplan.Entry) Partition { return Partition{e.Topic.Name, e.Partition.Number} }

// Offsets are the offsets of one replica.
type Offsets struct {
	Start, End int64
	Watermark  int64 // -1 unless the replica is the leader
}
