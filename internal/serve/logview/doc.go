// Package logview reads one version of a Kafka partition's log as a broker serves it: whole batches
// from an offset on, the last stable offset, aborted transactions, and offsets for times.
//
//	view.go          the offsets of a log, and what it takes over from the previous version
//	parts.go         its segments and pieces
//	read.go          reads the batches of one segment or piece, and stops at a gap
//	segment.go       finds an offset in a segment, with the index of index.go
//	piece.go         keeps the downloaded pieces of the tail
//	blocks.go        reads a large piece in ranges
//	buffers.go       reuses the memory of reads
//	stable.go        the transactions that are open at the end of the log
//	outcomes.go      searches the markers of transactions
//	times.go         the first record at or after a time
//
// A read never passes over a record: it returns fewer batches, or fails. Every method returns when
// its context ends, and keeps what it has downloaded or computed for the next call.
package logview
