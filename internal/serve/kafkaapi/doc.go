// Package kafkaapi answers Kafka's requests from the logs in a bucket, for `tierfs serve`.
//
//	server.go    the supported requests, and the state of a connection
//	metadata.go  topics, their leaders and their settings
//	fetch.go     records
//	offsets.go   the first, last and stable offsets, offsets for times, and the ends of leader epochs
//	groups.go    the members of consumer groups
//	commits.go   stores their offsets
//	committed.go returns them
//	readers.go   which version of a topic a commit refers to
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
//	an unavailable store        a delay, then NOT_LEADER_OR_FOLLOWER for a fetch below the end, and
//	                            LEADER_NOT_AVAILABLE for a lookup
package kafkaapi
