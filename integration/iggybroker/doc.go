// Package iggybroker is a stand-in for the server of Apache Iggy, which no registry carries: a
// process that keeps topics in a data directory as that server does.
//
// It writes the real format, sends the file system the requests that were recorded of release
// 0.9.0-edge.5, in their order, and holds the same files open. It also decides as that release does
// about what it cannot read: it ends, it fences a partition's segments and starts an empty log, it
// deletes an index without its segment, and it answers a poll that fails with no messages. Each
// batch that it reads is verified, and each message has to be the one that was sent.
//
// As the real server it has an io_uring in each of its threads (shards), by which it reads and
// writes while it serves; a start reads by system calls.
//
// [Start] runs a server; the program has to call [Main] first thing. See [Request] for what a
// server can be asked.
package iggybroker
