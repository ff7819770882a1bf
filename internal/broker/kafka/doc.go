// Package kafka knows Kafka's file formats. It does not trust its input, and links no Kafka client.
//
//	header.go, batch.go   record batches; shift.go rewrites those of attached segments
//	index.go, replay.go   the offset index and the time index, and how to rebuild them
//	snapshot.go           producer snapshots
//	epochs.go             leader-epoch-checkpoint
//	topic_id.go           partition.metadata
//	checkpoint.go         the offset checkpoints of a log directory
//	meta.go               meta.properties
//	logdir.go             the broker to which a mounted log directory belongs
//	controller.go         the voters of a KRaft quorum
//	reassignment.go       the plans of kafka-reassign-partitions.sh
//	topics.go             the saved output of Kafka's tools
package kafka
