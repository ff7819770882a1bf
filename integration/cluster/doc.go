// Package cluster tests replicated partitions: brokers that share objects or keep their own, lose
// disks, move replicas, and repair a replica from its leader.
package cluster
