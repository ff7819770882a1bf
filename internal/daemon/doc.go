// Package daemon opens the components of one mount, connects them, and closes them: the store, the
// chunk cache, the volume, the background loops, the FUSE server and the control socket. It decides
// nothing about segments.
//
// [Start] is the entry point. Package process calls it, and handles the signals, the supervisor and
// upgrades. Package mountstatus collects the status from the components. [Headless] runs the same
// components in a simulation.
//
// Each job besides the wiring has a type of its own, such as reloader, keyMonitor or riskTracker, and
// controlAPI combines those that serve the control socket.
//
// A failed first mount leaves the backing directory as it was. A failed takeover leaves every
// descriptor with the supervisor, for the next daemon.
package daemon
