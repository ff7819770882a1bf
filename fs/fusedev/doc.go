// Package fusedev reads raw requests from /dev/fuse, passes them to go-fuse's protocol server, and
// writes the replies. It knows no inodes and no files. tierfs does not use go-fuse's loop, because
// the next daemon needs the raw INIT request and its reply, and the requests that were read but not
// answered.
//
// # Guarantees
//
//   - A request stays in a slot of [session.Requests] from the moment that it is read until it has
//     been answered, so the daemon may die at any time.
//   - The next daemon replays only the requests for which the kernel is still waiting. A handler
//     recognizes them with [IsReplayed], and must make them idempotent.
//   - A request that crashes or hangs two daemons in a row fails with EIO.
//   - Requests and replies pass through locked memory if the process may lock memory.
//
// # Use
//
// Every daemon begins with [New] and [Device.OpenSlots]. The first daemon of a mount continues with
// [Device.HandleInit] and [Device.Start]. A later one calls [Device.CheckInitReply],
// [Device.FindUnanswered], [Device.RefusePoisonRequest] and [Device.Resume], in this order. The
// notifications and the methods that end a device or report its state are safe for concurrent use.
package fusedev
