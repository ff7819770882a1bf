// Package background implements `tierfs mount --background`.
//
// [Start] runs `tierfs mount` in a new session and reads from a pipe until the mount reports that
// it serves reads, or why it failed. The mount's end of the pipe is a [Starter]. The supervisor
// keeps that descriptor and passes it to the daemon. [Mount.Run] then
// waits for what the daemon learns only after it serves reads.
package background
