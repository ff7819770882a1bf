// Package daemon runs one mount from startup to unmount. It wires the store, the chunk cache, the
// volume, the background loops, the FUSE server and the control socket together, and decides
// nothing about segments.
//
// [Mount] is the entry point. Unless systemd keeps the mount's descriptors, the calling process
// becomes the supervisor (package supervisor) and starts this binary again, which calls [Serve]. A
// daemon that replaces a crashed or upgraded daemon inherits those descriptors and takes the mount
// over. A daemon whose supervisor dies starts a new supervisor, which calls [Supervise].
//
// The type daemon only opens, connects and closes components. Each other job has a type of its own,
// such as reloader, keyMonitor or riskTracker, and controlAPI combines those that serve the
// control socket.
//
// A failed first mount leaves the backing directory as it was. A failed takeover leaves every
// descriptor with the supervisor, for the next daemon.
package daemon
