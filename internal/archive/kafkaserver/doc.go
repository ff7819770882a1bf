// Package kafkaserver answers Kafka's requests from the logs in a bucket, for `tierfs serve`.
//
//	server.go    the supported requests, and the state of a connection
//	metadata.go  topics, their leaders and their settings
//	fetch.go     records
//	offsets.go   the first, last and stable offsets, offsets for times, and the ends of leader epochs
//	groups.go    the members of consumer groups
//	commits.go   their offsets
//	tasks.go     the goroutines of a request
//	writes.go    refuses producers
//	users.go     who may read which topics
//	peers.go     which server has which partitions
//
// A client never skips or repeats a record silently:
//
//	an offset beyond the end    an empty response, because the cluster is ahead of the store
//	an offset below the start   OFFSET_OUT_OF_RANGE
//	a recreated topic           OFFSET_OUT_OF_RANGE, once on each connection that read the old one
//	a gap or a damaged batch    INVALID_RECORD, which every client passes to its application
//	another leader epoch        FENCED_LEADER_EPOCH, after which the client checks for a truncation
//	an unavailable store        an empty response to a fetch, and else LEADER_NOT_AVAILABLE
package kafkaserver
