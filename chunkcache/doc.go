// Package chunkcache reads ranges of immutable objects of an object store through a cache on a local disk. It knows keys,
// sizes and where batches start, and nothing of brokers.
//
// # What it promises
//
//   - A read gives exactly the bytes that were asked for, or an error: never fewer, never zeros, never another object's.
//   - Bytes from the store are served only after Object.Check has accepted the whole batches that they belong to; bytes
//     from the disk only after the checksums of their blocks have matched. Without an index it is not known where batches
//     start: then only fetches that begin at 0 are checked, as far as whole batches reach. An object with an Object.Proof is
//     never read without it.
//   - A range is fetched once, however many readers wait for it. A reader that stops waiting does not end a running fetch. A
//     queued one becomes a background fetch, of which only a few are kept. If a fetch fails, so do the readers that wait for
//     it; the next reader causes a new one. Only the store's decorators limit the time of a fetch; each reader has its own
//     context.
//   - The files on disk, together with what is reserved for those to come, never exceed the budget.
//   - A disk that fails costs only speed: reads then go to the store.
//   - The cache leaves a 32nd of the disk free, up to 1 GiB. When others use that up, the cache shrinks within a second.
//   - Close ends and waits for everything.
//
// # Extents and chunks
//
// What the cache holds of an object is a set of extents that do not overlap. An extent is what one GET brought, and one file.
// It starts and ends at batch boundaries.
//
// Each object is also divided into chunks, which say what is fetched after a read: chunk k starts at the batch boundary nearest to
// k × ChunkSize. This depends on the index alone.
//
// A read of bytes that are not cached causes one GET for its own range: from the boundary at or below it, and at least 64 KiB. It is
// answered from memory when its own bytes have arrived and been checked. A read of up to 16 KiB may be of a batch header. Its GET
// fetches FirstFetch bytes, and it is answered when the first FirstAnswer of them are there: a broker that has read a header sends what
// follows on a thread that must not wait. The other bytes, which the kernel reads ahead of that thread, arrive meanwhile.
//
// After that the rest of the chunk is fetched: the part after the read in one GET, the part before it in another, later. So no byte
// is fetched twice. It costs one or two more requests for a chunk that is entered in the middle, and one more for a whole scan. One
// GET of the whole chunk after the small one would fetch every first range twice. One GET from the read to the chunk's end would keep
// a place and bandwidth from the next reader for as long as a chunk takes. The rest is fetched only when the first GET has ended, so
// that it does not slow that one, and a store that fails is not asked for more.
//
// These bytes can be read as they arrive. If a reader wants bytes far inside a fetch that has not begun, its own are fetched first
// and the rest of the chunk after them.
//
// A reader with Object.RandomAccess gets only the batches that it asks for, until it goes on behind them or misses for the fourth time in one chunk.
// Otherwise each of its reads would cost a whole chunk.
//
// A reader that reads forward is read ahead of: by one chunk, and by twice as many with each chunk that it reaches, up to
// ReadaheadMax, and into the next object (Object.Next). All that was read ahead and not read yet may take a quarter of the budget.
// What nobody has read after 30 s is dropped first. What was read ahead waits in memory for up to 250 ms. If the reader has it by then, its
// file is written past the page cache. Of extents that are on the disk already, the next one is brought into the page cache.
//
// Cache.Foresee fetches what somebody may be about to read in other objects: no more than a read of a batch header waits for. What a broker
// sends behind the header follows when such a read comes.
//
// Fetches for waiting readers go first, then prefetches, the rest of a chunk, read-ahead, and
// Cache.Warm. A quarter of Options.Concurrency is for waiting readers alone. Options.Bandwidth is
// shared in the same way: the background gets what readers leave.
//
// # What is dropped first
//
// Extents that were read ahead and not used go first, then the least recently used. Cold readers, those for whom Object.Cold returns
// true, must not take the cache from others: they are far behind, or read everything once. An extent that only they have read counts
// as an hour older than it is. Excepted are two chunks for each of them, without which they would fetch everything twice: together at
// least a sixteenth of the budget and at most a quarter. If that is not enough, only what they ask for is fetched. Half of their share
// is for read-ahead. While nobody else reads, they may use all of the cache.
//
// # Memory
//
// Extents are in memory from the store's first answer until they are written:
//
//   - 32 MiB at most while they are fetched, or more if a single extent is larger than 24 MiB. Twice as much may have been requested.
//   - 48 MiB at most while they wait for their reader. None begins to wait while more than 64 MiB are in use.
//   - 24 MiB at most while a slow disk writes them.
//   - 16 MiB at most if they cannot be written.
//
// Up to 32 MiB of free buffers are kept for a minute, as far as that makes no more than 64 MiB in all. Decoded indexes and the checksums of closed
// files share Options.Memory. An extent takes about 150 bytes, an object with extents about 500, and 300 more once it has been read.
// Dropped extents are remembered for an hour, in up to 2 MB. Up to 512 files are kept open.
//
// # On disk
//
// Nothing is flushed: a crash may lose or damage any file, which the checksums detect. In the directory are:
//
//	CACHEDIR.TAG                            for backup programs
//	access                                  the access table
//	chunks/{object}-{readable}/             object: 32 hex digits, the first 16 bytes of the key's SHA-256
//	                                        readable: the key's last 160 bytes, with _ for what is not [A-Za-z0-9._-]
//	chunks/…/{start:020}-{length}-{nonce}   an extent; start and length in bytes, nonce in 16 hex digits
//	*.part                                  a file that is being written; renamed when it is complete
//
// A nonce is never used twice, so that a late removal of a file cannot remove its successor. At the start everything else in chunks is
// removed. Other names beside chunks are not touched.
//
// An extent's file, little-endian:
//
//	 0 magic "TIERFSCH"         16 start u64                 48 nonce u64
//	 8 version u16 = 2          24 length u64, n             56 zeros
//	10 zeros u16                32 object, 16 bytes          64 XXH3-64 of each block, u64
//	12 block size u32 = 4096
//
// then the XXH3-64 of all bytes before it, and zeros up to a multiple of 4096. The n bytes of the object follow, as far behind the next multiple of
// 4096 as they are in the object: the blocks are those of the object, the first and the last one may be short, and what the kernel
// asks for are whole ones.
//
// The access table: magic "TIERFSAC", then for each file its nonce u64 and the time of its last read i64 (ns since 1970), then
// the XXH3-64 of all before it. It is written every minute and at Close. Files that it lacks count by their mtime.
//
// Files that were made with another index than today's are used as they are. They are dropped when a range beside them must be fetched
// and their border is no batch boundary of today's index.
package chunkcache
