// Package broker has what tierfs knows about brokers. Packages layout and segment give the rest of the
// program one view of their directories and their segments. Packages kafka and iggy have the file
// formats, and kafkaclient connects to a Kafka cluster.
package broker
