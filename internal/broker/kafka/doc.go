// Package kafkaconf reads what describes a Kafka broker or cluster: a node id and log directories, a
// list of bootstrap servers, reassignment plans, and the saved output of Kafka's own tools. It links
// no Kafka client.
package kafka
