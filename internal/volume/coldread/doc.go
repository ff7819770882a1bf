// Package coldread decides how long a read of remote data may wait.
//
// Brokers read on threads that their producers also need, so most reads may wait only for a short
// timeout. A few reads at a time get a slot, which lets them wait longer. Some reads must wait
// until the store responds, because an error would cost the broker more than that read. These are
// the reads of a broker during startup, which treats unreadable data as lost (startup.go), and the
// reads of threads that never retry ([layout.GivesUp]).
//
// Kafka's reads for its clients follow other rules, because most clients do not survive an error on a
// request handler (clients.go).
//
// An io_uring has few workers, and a thread's writes need them too. One worker is therefore kept
// free of waiting reads (workers.go).
//
// To serve one fetch of a consumer, a broker reads one partition after another. The policy predicts
// the next reads and prefetches their data while the current read waits (rounds.go).
//
// A reader needs only [Policy.Read]. The other methods report what brokers do, from which the
// policy detects their startups.
//
// The package stores nothing on disk. A [StartupTable] preserves for the next daemon which brokers
// are starting.
package coldread
