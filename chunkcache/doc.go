// Package chunkcache reads ranges of immutable objects in an object store through a cache on a
// local disk. It knows keys, sizes and batch boundaries, but nothing about brokers.
//
// # Guarantees
//
//   - A read returns exactly the requested bytes or an error. It never returns fewer bytes, zeros,
//     or another object's data.
//   - Data from the store is served only after Object.Check has accepted the whole batches that
//     contain it. Data from the disk is served only after its block checksums have matched. An object
//     that has Check or LoadChecksums is never read without them, even if its index cannot be loaded.
//   - A range is fetched once, no matter how many readers wait for it. If a reader stops waiting, a
//     running fetch continues, and a queued fetch becomes a background fetch, whose queue is
//     bounded. If a fetch fails, so do the readers that wait for it, and the next reader starts a
//     new fetch. Only the store's decorators limit the duration of a fetch. Each reader has its own
//     context.
//   - The files on disk and the space reserved for future files together never exceed the budget.
//   - A failing or busy disk costs only performance, because reads then go to the store.
//   - The cache leaves a 32nd of the disk free, up to 1 GiB, and an eighth of its inodes, up to 65,536.
//     If other programs use that space, the cache shrinks within a second.
//   - Close stops all activity and waits for it to end.
//
// # Parts
//
// The parts are packages in the directory internal. Three make the decisions. None of them reads a clock,
// does I/O, or imports another one.
//
//	scan       what to fetch for a read, and whether it goes to the disk
//	sched      when a fetch starts
//	space      which files fit on the disk, and which are dropped
//
// The other two serve them and the Cache.
//
//	fetch      the plain values that the parts share
//	chunkfile  the files on the disk, and their format
//
// Cache has the lock, the extents and the goroutines, and carries the decisions out. A miss passes
// through read.go, plan.go and readahead.go, dispatch.go, load.go, linger.go, write.go and trim.go.
//
// # Extents and chunks
//
// The cached part of an object is a set of extents that do not overlap. An extent is the result of
// one GET, and is stored as one file. It starts and ends at batch boundaries.
//
// Each object is also divided into chunks, which determine what is fetched after a read. Chunk k
// starts at the batch boundary nearest to k × ChunkSize, so the division depends only on the index.
//
// A cache miss causes one GET for the range of the read, of at least 64 KiB. The read is served from
// memory as soon as its own bytes have arrived and been verified. The rest of the chunk is fetched
// afterwards, first the part after the read and then the part before it. No byte is therefore fetched
// twice, nothing slows down the first GET, and a failing store gets no further requests. A reader with
// Object.RandomAccess gets only the batches that it requests, until it continues sequentially or has
// its fourth miss of up to 256 KiB in one chunk.
//
// Files that were created with a different index than the current one are used as they are. They
// are dropped when an adjacent range must be fetched and their border is not a batch boundary of
// the current index.
//
// # Batch headers and sends
//
// A broker reads a batch header, and then sends the following data on a thread that must not wait. For
// a read of up to four pages, the GET therefore has FirstFetch bytes, and the read returns when
// FirstAnswer bytes have arrived. Cache.Lookup instead fetches the batches of the read in a GET of
// their own, and its caller decides whether to wait for more.
//
// Cache.PrefetchHeaders fetches the headers that a consumer of many partitions will read next. The data
// of each send is fetched when its header is read, in a window that advances with the broker's sends
// (sched/sendwindow.go).
//
// # Scans
//
// A sequential reader is a scan, which continues from one object to the next (scan/scan.go).
//
//   - Its read-ahead starts at one chunk and doubles whenever the reader waits, up to ReadaheadMax. It
//     shrinks when it lasts longer than a fetch needs (scan/window.go).
//   - The read-ahead covers several small objects once the reader has continued from one into the
//     next. A reader of a single small object downloads no other (scan/ahead.go).
//   - The number of parallel GETs of all scans doubles for as long as the total throughput rises. On a
//     saturated link, three receive at a time, so that waiting readers get their share (sched/link.go).
//   - Read-ahead lingers in memory until the reader has consumed it, and is then written with O_DIRECT.
//     It is written earlier if the reader pauses (linger.go).
//   - Many scans divide the memory, and read ahead in smaller ranges than chunks (scan/wide.go).
//   - A long scan bypasses the disk. What it has consumed stays in memory for another 4 MiB and is then
//     dropped, unless a second reader wants it or an earlier scan has dropped it too (scan/bypass.go).
//     A long run of large random reads bypasses the disk too.
//   - A reader with Object.ReadsAll gets the largest read-ahead from its first read on, and always bypasses the disk.
//
// # Priorities and memory
//
// Fetches for waiting readers start first. Background fetches leave them a part of Options.Concurrency
// and of Options.Buffers, and get only the part of Options.Bandwidth that readers leave unused. A lookup
// of up to 1 MiB waits neither for bandwidth nor for memory.
//
// An extent counts against Options.Buffers from the start of its GET until it is written or dropped.
// Idle buffers count too, and are freed within a minute. An extent that the disk could not take becomes
// such a buffer 30 s after its last read. Decoded indexes and the checksums of closed files share
// Options.Memory. Beyond that, an extent takes about 200 bytes and an object up to 800, dropped extents
// are remembered in up to 4 MB, and up to 512 files are kept open.
//
// # Replacement policy
//
// Unread read-ahead may use a quarter of the budget. It is dropped first if it is still unread after
// 30 s, and then the least recently used extents are.
//
// An extent that only cold readers have read (see Object.Cold) counts as an hour older than it is, except
// for two chunks of each such reader. If those would take more than a quarter of a full cache, only the
// ranges that cold readers request are fetched.
package chunkcache
