// Package kafkainfo reads facts about a Kafka broker for the recovery commands: its node id and log
// directories, and the saved output of Kafka's own tools.
package kafkainfo
