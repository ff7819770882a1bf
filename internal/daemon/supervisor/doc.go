// Package supervisor implements the supervisor, which lets a mount survive the death of its daemon. The
// supervisor stores named file descriptors in another process, and restarts the daemon.
//
// The daemon's side is [Keeper]. The other side is either [Supervise], the loop of a small parent
// process of the daemon, or systemd's file descriptor store. Both speak the same protocol, over
// different sockets. A [Standby] can keep further copies, for the death of both processes.
//
// # Guarantees
//
//   - Once Keeper.Put has returned, the descriptor survives the daemon, however the daemon dies.
//     systemd does not confirm a descriptor, so Keeper.WatchStore verifies that it has them.
//   - There are never two daemons. The next daemon starts only when all threads of the previous
//     daemon have exited.
//   - The supervisor never blocks on the daemon, and no message from the daemon can terminate it.
//   - If the supervisor dies, the daemon continues to serve. The daemon learns of the loss from
//     Keeper.Lost, and can start another supervisor with Keeper.Adopt.
//
// # Messages
//
// The daemon sends messages to its supervisor in the format of sd_notify(3). A message consists of
// KEY=VALUE lines, and has at most 4096 bytes.
//
//	FDSTORE=1 FDNAME=name FDPOLL=0   store the attached descriptor, replacing any of this name
//	FDSTOREREMOVE=1 FDNAME=name      close the descriptor with this name
//	READY=1                          the daemon is serving
//	RELOADING=1                      the daemon is about to exec a new binary; READY=1 follows
//	STOPPING=1                       the daemon is exiting deliberately; do not restart it
//	WATCHDOG=1                       the daemon is not hung
//	BARRIER=1                        close the attached descriptor once all earlier messages
//	                                 are handled (systemd only)
//
// systemd receives the messages as datagrams on NOTIFY_SOCKET. A supervisor process receives them
// through a SOCK_SEQPACKET pair, one end of which the daemon inherits. No other process can send on
// that socket, and each side sees the death of the other as end of file. When the daemon's
// sendmsg(2) returns, the message is in the supervisor's receive queue, and after the daemon's
// death the supervisor drains that queue before it decides anything. Keeper.Put therefore needs no
// response. The supervisor itself sends only one message, and only to a daemon that it adopts:
// WATCHDOG_USEC=limit.
//
// # Startup
//
// The daemon receives the descriptors numbered from 3, as systemd passes them (sd_listen_fds(3)):
//
//	LISTEN_FDS       the number of descriptors
//	LISTEN_FDNAMES   their names, separated by ":"; "holder" is the socket to the supervisor
//	LISTEN_PID       the process that they are meant for. A supervisor omits it, because it does
//	                 not know the pid before the fork. The name "holder" is then sufficient.
//	LISTEN_FDS_AT    the descriptors' numbers, separated by ",", if they are not consecutive
//	                 from 3, which is the case after Keeper.Exec
//	HOLDER_PID       the process id of the supervisor
//	WATCHDOG_USEC    the time without WATCHDOG=1 after which the daemon is killed, with SIGABRT
//	                 and 5 seconds later with SIGKILL
//
// A process that adopts a running daemon receives the same descriptors, and also the daemon's pidfd
// under the name "daemon".
package supervisor
