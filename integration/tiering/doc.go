// Package tiering tests upload and eviction under a single broker: Kafka's own operations on
// evicted segments, each kind of store, compression and encryption, store outages, and full disks.
package tiering
