// Package process is the life of the processes that serve a mount: their startup, signals, supervisor,
// upgrades and exit. It knows the mount's components only through [Env] and [Daemon].
//
// [Mount] is the entry point. Unless systemd keeps the mount's descriptors, the calling process
// becomes the supervisor (package supervisor) and starts this binary again, which calls [Serve]. A
// daemon that replaces a crashed or upgraded daemon inherits those descriptors and takes the mount
// over. A daemon whose supervisor dies starts a new supervisor, which calls [Supervise].
//
// The names and the contents of the kept descriptors, and the command lines of the hidden commands,
// are a protocol between versions: a running mount of an earlier version uses them in an upgrade.
//
// For `tierfs mount --background`, [BackgroundCommand.Start] runs `tierfs mount` in a new session and
// reads from a pipe until the mount reports that it serves reads, or why it failed. The mount's end of
// the pipe is a [Starter], which the supervisor keeps and passes to the daemon. [BackgroundMount.Run]
// then waits for what the daemon learns only after it serves reads.
//
// In a build with the tag crashpoints, a test can crash or block the daemon at a named step.
package process
