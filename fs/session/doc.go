// Package session keeps the state of a FUSE session in memory that outlives the daemon: inodes with
// their lookup counts, open files, the kernel's INIT request and its reply, and requests in flight.
//
// The memory is a memfd. The daemon maps it and passes the descriptor to its supervisor; the next
// daemon receives it and continues to serve the same mount. [Table] and [Requests] describe the
// guarantees when a daemon is killed. The layout of the table is fixed, so that one released
// version can take over the mount of another.
package session
