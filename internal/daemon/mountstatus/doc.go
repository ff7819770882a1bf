// Package mountstatus collects the status of a mount from its components, and changes none of them.
//
// A [Reporter] has one collector, which alone may wait for the disk or for a lock. The control socket,
// the metrics and the cluster's summary all get its result, or the last known one if it is late. Package
// health derives the problems from that status.
//
// The reporter also connects the mount with the view of its cluster: it writes the mount's summary to
// the store, and reads those of all mounts for the status page. No other work of the mount waits for
// either.
package mountstatus
