// Package iggyserver simulates the Apache Iggy server, which is not available from any package
// registry. The simulator is a process that stores topics in a data directory as the real server
// does.
//
// It writes the real format, issues the file system requests that were recorded from release
// 0.9.0-edge.5 in the same order, and keeps the same files open. It also reacts to unreadable data
// as that release does: it exits, fences a partition's segments and starts an empty log, deletes an
// index that has no segment, or returns no messages for a failed poll. It verifies each batch that
// it reads, and compares each message with the one that was sent.
//
// Like the real server, it has one io_uring per thread (shard) for reads and writes while serving,
// and uses ordinary system calls to read at startup.
//
// [Start] runs a server, and requires the program to call [Main] before anything else. See
// [Request] for the supported requests. [LaunchReal] runs a real server behind the same interface.
package iggyserver
