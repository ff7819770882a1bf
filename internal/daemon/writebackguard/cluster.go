// Package writebackguard lets the kernel cache a write only while a second broker has it, because a
// dead mount loses its dirty pages.
//
// A new mount calls [Cluster.Objection] to select its write mode. A [Monitor] then follows what Kafka
// reports, and saves it for the next mount. In a mount that uses the write-back cache, a [Guard] flushes
// each write to a partition that is not known to have another in-sync replica.
package writebackguard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// mountTimeout is how long a new mount waits for Kafka.
const mountTimeout = 2 * time.Second

// Cluster is the connection to the cluster of one log directory. It is not safe for concurrent use.
type Cluster struct {
	Kafka kafkaclient.ReplicaReader
	Root  int // the backing directory
}

// Objection returns why a new mount of a Kafka directory must write through, or "" if it need not.
func (c *Cluster) Objection(ctx context.Context, broker *layout.Broker) string {
	entries, err := linux.Entries(c.Root)
	if err != nil {
		return "the partitions cannot be listed: " + err.Error()
	}
	var live []layout.Partition
	for _, entry := range entries {
		name, isLive := livePartition(broker, entry.Name())
		if isLive && entry.IsDir() {
			live = append(live, name)
		}
	}

	known := c.saved()
	r, err := c.request(ctx, live, mountTimeout)
	c.Kafka.Disconnect()
	if err == nil {
		known.OtherBroker = known.OtherBroker || r.hasOtherBroker()
		known.Unreplicated = ""
		for _, name := range live {
			if r.of(name) == fragile {
				known.Unreplicated = nameOf(name)
			}
		}
	}

	switch {
	case !known.OtherBroker && err != nil:
		return "the cluster is not known to have another broker: " + err.Error()
	case !known.OtherBroker:
		return "the cluster has no other broker"
	case known.Unreplicated != "":
		return DescribeFragile(known.Unreplicated)
	}
	return ""
}

// DescribeFragile says why the write-back cache is not safe for a partition, such as "orders-0".
func DescribeFragile(partition string) string {
	return partition + " is not known to have three replicas, or two with min.insync.replicas=2"
}

// livePartition returns the partition in a directory, unless the directory is stray, deleted, or the
// metadata log, which Kafka syncs itself.
func livePartition(broker *layout.Broker, path string) (_ layout.Partition, isLive bool) {
	if broker == nil || broker.Kind() != layout.Kafka {
		return layout.Partition{}, false
	}
	name, reason := broker.Classify(path)
	isAssigned := reason == "" || reason == layout.InternalTopic
	return name, isAssigned && !broker.UsedFirst(name)
}

func nameOf(p layout.Partition) string { return p.Topic + "-" + p.Number }

// meta returns the directory's meta.properties, which is empty until the directory is formatted.
func (c *Cluster) meta() map[string]string {
	read := func(name string) ([]byte, error) { return disk.ReadSmallFile(c.Root, name) }
	return kafka.ReadMeta(read)
}

// saved returns what Kafka has last reported. Without a usable file, no other broker is known.
func (c *Cluster) saved() backing.Replication {
	nothing := backing.Replication{Cluster: c.meta()["cluster.id"]}
	state, err := backing.OpenState(c.Root)
	if err != nil {
		return nothing
	}
	defer state.Close()

	var saved backing.Replication
	err = state.ReadJSON(backing.ReplicationFile, &saved)
	if err != nil || saved.Cluster != nothing.Cluster {
		return nothing
	}
	return saved
}

// request asks Kafka for the replicas of the partitions.
func (c *Cluster) request(ctx context.Context, partitions []layout.Partition, timeout time.Duration) (report, error) {
	meta := c.meta()
	node, err := strconv.ParseInt(kafka.NodeOf(meta), 10, 32)
	if err != nil {
		return report{}, errors.New("the directory has no meta.properties with a node id")
	}

	var topics []string
	for _, p := range partitions {
		topics = append(topics, p.Topic)
	}
	slices.Sort(topics)

	a, err := c.Kafka.Read(ctx, slices.Compact(topics), timeout)
	if err != nil {
		return report{}, fmt.Errorf("no broker has responded: %w", err)
	}
	if a.Cluster != meta["cluster.id"] {
		return report{}, errors.New("kafka.bootstrap_servers leads to another cluster")
	}
	return report{a, int32(node)}, nil
}

// A report is a response of Kafka, as it concerns the broker with the id node.
type report struct {
	kafkaclient.Assignments
	node int32
}

// status is what is known about the replicas of a partition's directory.
type status int

const (
	// unknown means that Kafka has not reported a replica on this broker. Either the broker will set the
	// directory aside, or the replica is newer than the responding broker's metadata.
	unknown status = iota
	// fragile means that the broker acknowledges records alone, now or after one ordinary restart of another
	// broker. It also applies if Kafka refuses to tell.
	fragile
	alone    // no other broker is in sync
	marginal // one other broker is in sync, and one more event may leave this one alone
	replicated
)

// isExposed reports whether a dead mount could lose acknowledged records of the partition.
func (s status) isExposed() bool { return s < marginal }

// isUnsettled reports whether the partition's status is requested in every poll.
func (s status) isUnsettled() bool { return s != fragile && s != replicated }

func (r report) of(p layout.Partition) status {
	replicas := r.Partitions[nameOf(p)]
	needsSecond := r.MinInSync[p.Topic] >= 2 // known only for two replicas
	isInSync := slices.Contains(replicas.InSync, r.node)
	others := len(replicas.InSync)
	if isInSync {
		others--
	}

	switch {
	case r.Undescribed[p.Topic]:
		return fragile
	case !slices.Contains(replicas.All, r.node):
		return unknown
	case len(replicas.All) == 1:
		return fragile
	case len(replicas.All) == 2 && !needsSecond:
		return fragile
	case others == 0:
		return alone
	case others == 1 && needsSecond && isInSync: // without the other broker, Kafka refuses acks=all
		return replicated
	case others == 1:
		return marginal
	}
	return replicated
}

// hasOtherBroker also counts the brokers that are down, but have a replica.
func (r report) hasOtherBroker() bool {
	isOther := func(node int32) bool { return node != r.node }
	for _, replicas := range r.Partitions {
		if slices.ContainsFunc(replicas.All, isOther) {
			return true
		}
	}
	return slices.ContainsFunc(r.Brokers, isOther)
}
