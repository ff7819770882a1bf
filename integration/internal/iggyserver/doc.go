// Package iggyserver runs an Apache Iggy server for tests: the real one, which no package registry has, or a
// simulator of a single server of release 0.10.0.
//
// The simulator writes the real formats of segments, indexes, anchors and the records of the write-ahead log.
// It creates, links and removes the same files in the same order, and does its I/O through one io_uring for
// each thread (shard). Its startup reads every segment, rebuilds a missing index, and refuses a partition with a
// gap. It verifies each batch that it reads, and compares each message with the one that was sent.
//
// [Launch] runs the simulator, and requires the program to call [Main] before anything else. [LaunchReal] runs a
// real server behind the same interface. See [Request] for the supported requests.
package iggyserver
