// Package clusterstate defines what a backup saves of a Kafka cluster besides its records: topics
// with their settings, group offsets, ACLs and quotas. A recovery [Point] adds the range of
// each log to such a state. The package also reads and writes the objects that contain them, and
// does not link a Kafka client.
package clusterstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// State is a snapshot of a cluster. All lists are sorted. A State is shared between goroutines, and
// must not be modified once it is published.
type State struct {
	Cluster string `json:"cluster"` // the cluster id
	// OffsetsTopic is the id of __consumer_offsets, if that topic exists. Directory identifies the
	// writer's log directory, and changes when it is formatted. See [State.Replaces] for their use.
	OffsetsTopic string `json:"offsets_topic,omitempty"`
	Directory    string `json:"directory,omitempty"`
	// Captured is when the state was read from Kafka, by the writer's clock. Failures lists the
	// parts that are older. A mount rewrites an unchanged state every [RefreshIntervals] intervals.
	Captured time.Time `json:"captured"`
	// Interval is the writer's backup.interval, or 0 if the writer did not record it.
	Interval time.Duration `json:"interval,omitempty"`
	// Topics includes deleted topics, so a name can occur more than once. An id cannot.
	Topics []Topic `json:"topics,omitempty"`
	// Groups includes the last offsets of deleted topics.
	Groups   []Group   `json:"groups,omitempty"`
	ACLs     []ACL     `json:"acls,omitempty"`
	Quotas   []Quota   `json:"quotas,omitempty"`
	Failures []Failure `json:"failures,omitempty"`
	// ShareGroups is like Groups. It is a separate list, because other requests and tools apply to them.
	// ShareGroupsRead is set unless version 0.9.0 or older has written or copied the state.
	ShareGroups     []Group `json:"share_groups,omitempty"`
	ShareGroupsRead bool    `json:"share_groups_read,omitempty"`
	// NoAuthorizer is set if the cluster has no authorizer, and therefore no ACLs.
	NoAuthorizer bool `json:"no_authorizer,omitempty"`
	// Earlier has the last states of other clusters that used the volume's name, newest first. They
	// may have the same cluster id. In a result of [Load], it has only those that do.
	Earlier []*State `json:"earlier,omitempty"`
}

// RefreshIntervals is the number of backup intervals after which an unchanged state is stored
// again, so that a reader can tell it from a state whose writer has lost its connection.
const RefreshIntervals = 10

// AnnouncedLoss returns how long a committed record may be missing from the store of a working backup. That is
// three intervals, even after the loss of a replica. A fourth one and a minute allow for the upload, and for
// the other replicas to learn of it. An interval of 0 stands for the default.
func AnnouncedLoss(interval time.Duration) time.Duration {
	return 4*cmp.Or(interval, time.Minute) + time.Minute
}

// Topic is one incarnation of a topic.
type Topic struct {
	Name       string `json:"name"`
	ID         string `json:"id"` // in Kafka's notation, as in partition.metadata
	Partitions int32  `json:"partitions"`
	Replicas   int16  `json:"replicas"` // the replication factor
	// Untiered is set if the writer's settings turn tiering off for the topic.
	Untiered bool `json:"untiered,omitempty"`
	// Configs has the settings that are set on the topic. Effective also has those that the topic
	// inherits, and is nil if the settings could never be read. Neither has sensitive values.
	Configs   map[string]string `json:"configs,omitempty"`
	Effective map[string]string `json:"effective,omitempty"`
	// Deleted is when the topic was first found missing. It is zero for a topic that exists.
	Deleted time.Time `json:"deleted,omitzero"`
	// Read is when the settings were last read. It is zero if that was at [State.Captured].
	Read time.Time `json:"read,omitzero"`
	// ACLs is set only for a deleted topic, and has the ACLs that last applied to it. Use
	// [State.TopicACLs] to read the ACLs of any topic.
	ACLs []ACL `json:"acls,omitempty"`
}

// Group is a consumer group that has committed offsets, or a share group. The offsets of a share group
// are its start offsets, or -1 in a partition in which it has yet to acknowledge a record.
type Group struct {
	Name    string   `json:"name"`
	Offsets []Offset `json:"offsets"`
	// Configs has the settings that are set on a share group.
	Configs map[string]string `json:"configs,omitempty"`
	// Read is when the offsets were last read. It is zero if that was at [State.Captured].
	Read time.Time `json:"read,omitzero"`
}

// Offset is the committed offset of a group in one partition.
type Offset struct {
	TopicID   string `json:"topic_id"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"`
	// Missing is when Kafka first did not report the offset. Such an offset is kept briefly,
	// because a coordinator can drop it before other brokers know that its topic is deleted.
	Missing time.Time `json:"missing,omitzero"`
}

// ACL is an access control entry. The enumerations have Kafka's names, which package kmsg parses.
type ACL struct {
	ResourceType string `json:"resource_type"` // such as TOPIC, GROUP or TRANSACTIONAL_ID
	ResourceName string `json:"resource_name"`
	PatternType  string `json:"pattern_type"` // LITERAL or PREFIXED
	Principal    string `json:"principal"`
	Host         string `json:"host"`
	Operation    string `json:"operation"`  // such as READ or DESCRIBE_CONFIGS
	Permission   string `json:"permission"` // ALLOW or DENY
}

// TwoPhaseCommit is the only [ACL.Operation] that package kmsg does not know. Version 0.3.0 saved it
// as UNKNOWN.
const TwoPhaseCommit = "TWO_PHASE_COMMIT"

// Quota has the client quotas of one entity.
type Quota struct {
	Entity []Entity           `json:"entity"`
	Values map[string]float64 `json:"values"` // by name, such as producer_byte_rate
}

// Entity is one component of the entity that a quota applies to.
type Entity struct {
	Type string  `json:"type"` // user, client-id or ip
	Name *string `json:"name"` // nil for the default of the type
}

// Part names a part of the state that can fail independently of the others.
type Part string

// These are the parts of a state.
const (
	PartTopics  Part = "topics"
	PartConfigs Part = "topic settings"
	PartGroups  Part = "group offsets"
	PartACLs    Part = "ACLs"
	PartQuotas  Part = "quotas"
	// PartShareGroups covers their offsets and settings. Their list belongs to PartGroups.
	PartShareGroups Part = "share groups"
	// PartObject is a stored state that [Load] could not use. It may be newer than the result.
	PartObject Part = "a saved cluster state"
)

// Failure records that a part could not be read completely. The state has the previous values of
// whatever is missing.
type Failure struct {
	Part  Part   `json:"part"`
	Error string `json:"error"`
	// Complete is when the part was last read completely. It is zero if it never was.
	Complete time.Time `json:"complete,omitzero"`
}

func (f Failure) String() string {
	if f.Complete.IsZero() {
		return fmt.Sprintf("%s could not be read: %s", f.Part, f.Error)
	}
	return fmt.Sprintf("%s could not be read after %s: %s", f.Part, f.Complete.UTC().Format(time.RFC3339), f.Error)
}

// Topic returns the topic with the given id, which may be deleted or belong to an earlier
// incarnation. It returns nil if there is none, or if s is nil.
func (s *State) Topic(id string) *Topic {
	for _, one := range s.Incarnations() {
		if t := one.find(func(t *Topic) bool { return t.ID == id }); t != nil {
			return t
		}
	}
	return nil
}

// TopicNamed returns the existing topic with the given name. It returns nil if there is none, or if
// s is nil.
func (s *State) TopicNamed(name string) *Topic {
	return s.find(func(t *Topic) bool { return t.Name == name && t.Deleted.IsZero() })
}

func (s *State) find(match func(*Topic) bool) *Topic {
	if s == nil {
		return nil
	}
	for i := range s.Topics {
		if match(&s.Topics[i]) {
			return &s.Topics[i]
		}
	}
	return nil
}

// AllGroups returns the consumer groups, followed by the share groups.
func (s *State) AllGroups() []Group { return slices.Concat(s.Groups, s.ShareGroups) }

// TopicGroups returns the groups of both types that have offsets in a topic, each with only those offsets.
func (s *State) TopicGroups(id string) (groups []Group) {
	for _, g := range s.AllGroups() {
		var offsets []Offset
		for _, o := range g.Offsets {
			if o.TopicID == id {
				offsets = append(offsets, o)
			}
		}
		if offsets != nil {
			groups = append(groups, Group{Name: g.Name, Offsets: offsets, Read: g.Read})
		}
	}
	return groups
}

// TopicACLs returns the ACLs that apply to a topic, or that last applied to a deleted topic. They
// include prefixed and wildcard ACLs.
func (s *State) TopicACLs(t *Topic) (acls []ACL) {
	if !t.Deleted.IsZero() {
		return t.ACLs
	}
	for _, a := range s.ACLs {
		if a.Matches("TOPIC", t.Name) {
			acls = append(acls, a)
		}
	}
	return acls
}

// Matches reports whether the ACL applies to the resource with the given type and name.
func (a ACL) Matches(resourceType, name string) bool {
	switch {
	case a.ResourceType != resourceType:
		return false
	case a.PatternType == "PREFIXED":
		return strings.HasPrefix(name, a.ResourceName)
	}
	return a.ResourceName == name || a.ResourceName == "*"
}
