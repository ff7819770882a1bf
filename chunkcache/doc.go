// Package chunkcache reads ranges of immutable objects in an object store through a cache on a
// local disk. It knows keys, sizes and batch boundaries, but nothing about brokers.
//
// # Guarantees
//
//   - A read returns exactly the requested bytes or an error. It never returns fewer bytes, zeros,
//     or another object's data.
//   - Data from the store is served only after Object.Check has accepted the whole batches that
//     contain it. Data from the disk is served only after its block checksums have matched. An object
//     that has Check or Proof is never read without them, even if its index cannot be loaded.
//   - A range is fetched once, no matter how many readers wait for it. If a reader stops waiting, a
//     running fetch continues, and a queued fetch becomes a background fetch, whose queue is
//     bounded. If a fetch fails, so do the readers that wait for it, and the next reader starts a
//     new fetch. Only the store's decorators limit the duration of a fetch. Each reader has its own
//     context.
//   - The files on disk and the space reserved for future files together never exceed the budget.
//   - A failing disk costs only performance, because reads then go to the store.
//   - The cache leaves a 32nd of the disk free, up to 1 GiB. If other programs use that space, the
//     cache shrinks within a second.
//   - Close stops all activity and waits for it to end.
//
// # Extents and chunks
//
// The cached part of an object is a set of extents that do not overlap. An extent is the result of
// one GET, and is stored as one file. It starts and ends at batch boundaries.
//
// Each object is also divided into chunks, which determine what is fetched after a read. Chunk k
// starts at the batch boundary nearest to k × ChunkSize, so the division depends only on the index.
//
// A cache miss causes one GET for the range of the read, which begins at the boundary at or before
// the read and is at least 64 KiB long. The read is served from memory as soon as its own bytes
// have arrived and been verified. A read of up to four pages may be for a batch header. Its GET extends
// FirstFetch bytes beyond the start of the read. The read returns when the first FirstAnswer bytes of
// the GET have arrived, because a broker that has read a header sends the following data on a thread
// that must not wait. The remaining bytes, which the kernel reads ahead of that thread, arrive in the
// meantime.
//
// Cache.Lookup is a header read whose caller must not wait for long. It divides that GET in two: the
// batches of the read itself, which nothing delays, and the remainder. It returns after the first, and
// its caller decides whether to wait for the FirstAnswer bytes.
//
// The rest of the chunk is fetched next: the part after the read in one GET, and later the part
// before the read in another. No byte is therefore fetched twice. The cost is one or two extra
// requests for a chunk that a reader enters in the middle, and one extra request for a whole scan.
// A GET of the whole chunk after the small GET would fetch every first range twice. A single GET
// from the read to the end of the chunk would take a request slot and bandwidth from the next
// reader for as long as a chunk takes. Except in an early start of the read-ahead, the rest is
// fetched only after the first GET has ended, so that it does not slow down that GET, and a failing
// store gets no further requests.
//
// This data can be read as it arrives. If a reader needs bytes far inside a fetch that has not
// started, those bytes are fetched first, and the rest of the chunk afterwards.
//
// A reader with Object.RandomAccess gets only the batches that it requests, until it continues
// sequentially or has its fourth miss in one chunk. Otherwise each of its reads would cost a whole
// chunk.
//
// # Read-ahead and prefetch
//
// The cache reads ahead of a sequential reader. The window starts at one chunk, or at up to four if
// the store is idle and has a high latency. It extends into the next object (Object.Next). The cache
// measures the store's latency and its bandwidth per request, and sizes the window so that the
// reader needs 1.5 times as long for it as a fetch takes. The window has at least two chunks once
// the reader has finished one, and at most ReadaheadMax. While requests receive less than 40 MiB/s
// each, the link counts as congested, and the window has at most four chunks.
//
// On an idle store with a high latency, the first window is requested together with a reader's first
// fetch, unless the reader uses random access. Until that reader has read half a chunk, but for at
// most 30 s, no other reader gets such an early start.
//
// Unread read-ahead may use a quarter of the budget, and is dropped first if it is still unread
// after 30 s. Read-ahead lingers in memory for up to 600 ms. If the reader has consumed it by then,
// its file is written with O_DIRECT. If a reader's next extent is already on disk, it is preloaded
// into the page cache, also if it belongs to the next object.
//
// Cache.PrefetchHeaders prefetches data in other objects that a reader is predicted to need, but
// only as much as a read of a batch header waits for. Unless PrefetchTarget.WithSend includes it,
// the data that a broker sends after the header is fetched when that read arrives, 48 MiB at a
// time. It lingers until 15 ms after the broker begins to read it, so the downloads advance with
// the broker's sends, or after 250 ms. The 50th such fetch waits until less than 16 MiB are left,
// because it would otherwise delay Kafka's first response.
//
// Lookups have the highest priority, and Options.Bandwidth does not apply to them. They are followed
// by fetches for waiting readers, the remainders of lookups and the fetches that readers have given up
// on, prefetches, the rest of a chunk, read-ahead, and Cache.Warm. A quarter of Options.Concurrency is
// reserved for waiting readers. Likewise, background fetches get only the part of Options.Bandwidth
// that readers leave unused. A low memory limit reduces the number of concurrent background fetches to
// as few as 12.
//
// # Replacement policy
//
// Unused read-ahead is dropped first, and then the least recently used extents. A cold reader, for
// which Object.Cold returns true, is far behind or reads everything once, and must not displace the
// data of other readers. An extent that only cold readers have read therefore counts as an hour
// older than it is. Two chunks for each cold reader are exempt, because it would otherwise fetch
// everything twice. This share is at least a sixteenth and at most a quarter of the budget, and
// half of it is for read-ahead. If the share is too small, only the ranges that cold readers
// request are fetched. While there are no other readers, cold readers may use the whole cache.
//
// # Memory
//
// Extents are in memory from the store's first response until they are written:
//
//   - At most 32 MiB while they are being fetched, or more if a single extent is larger than 24
//     MiB. Three times as much may have been requested.
//   - At most 48 MiB of read-ahead and predicted sends that linger for their reader, or are fetched
//     beyond the first limit. No extent gets this memory while more than 64 MiB are in use.
//   - At most 24 MiB while a slow disk writes them.
//   - At most 16 MiB if they cannot be written.
//
// Up to 32 MiB of idle buffers are kept for a minute, provided that the total stays within 64 MiB or
// only one buffer is idle.
// Decoded indexes and the checksums of closed files share Options.Memory. An extent takes about 200
// bytes. An object with extents takes about 500 bytes, and 300 more once it has been read. Dropped
// extents are remembered for an hour, in up to 2 MB. Up to 512 files are kept open.
//
// # On-disk format
//
// Nothing is synced. A crash may lose or corrupt any file, which the checksums detect. The
// directory contains:
//
//	CACHEDIR.TAG                            for backup programs
//	access                                  the access table
//	chunks/{object}-{readable}/             object: the first 16 bytes of the key's SHA-256, in hex
//	                                        readable: the key's last 160 bytes, with _ in place of
//	                                        characters outside [A-Za-z0-9._-]
//	chunks/…/{start:020}-{length}-{nonce}   an extent; start and length in bytes, nonce in 16 hex digits
//	*.part                                  a file that is being written; renamed when it is complete
//
// A nonce that begins with the hex digits c4ec4d marks an extent whose batches were verified. Any
// other extent of an object with Check is verified at its first read.
//
// A nonce is never reused, so a delayed removal of a file cannot remove its replacement. At
// startup, everything else in the chunks directory is removed. Other entries next to that directory
// are left alone.
//
// An extent's file begins with this little-endian header:
//
//	 0 magic "TIERFSCH"         16 start u64                 48 nonce u64
//	 8 version u16 = 2          24 length u64, n             56 zeros
//	10 zeros u16                32 object, 16 bytes          64 XXH3-64 of each block, u64
//	12 block size u32 = 4096
//
// The header ends with the XXH3-64 of all preceding bytes, and is padded with zeros to a multiple
// of 4096. The n bytes of the object follow, at the same offset modulo 4096 as in the object. The
// file's blocks are therefore aligned with those of the object. The first and the last block may be
// short, and the kernel's reads cover whole blocks.
//
// The access table consists of the magic "TIERFSAC", then for each file its nonce (u64) and the
// time of its last read (i64, in Unix nanoseconds), and then the XXH3-64 of all preceding bytes. It
// is written every minute and at Close. For a file that is not in the table, the mtime is used.
//
// Files that were created with a different index than the current one are used as they are. They
// are dropped when an adjacent range must be fetched and their border is not a batch boundary of
// the current index.
package chunkcache
