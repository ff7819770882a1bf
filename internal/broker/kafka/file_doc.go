// Package kafkafile parses and formats what Kafka keeps in the small files of a partition: the leader epochs
// in leader-epoch-checkpoint, and the topic id in partition.metadata.
package kafka
