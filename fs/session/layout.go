package session

// The table is a memfd that the daemon maps shared. Numbers are in native byte
// order. A 4-byte checksum is the low half of XXH3-64. Each mutable field is one aligned word,
// which no checksum covers.
//
//	offset  size  field
//	0       8     magic "tierfsHT"
//	8       4     version, u32
//	12      4     checksum, u32, of bytes 0 to 11 and 16 to 31
//	16      8     inode capacity, u64, a multiple of 32
//	24      8     handle capacity, u64, a multiple of 64
//	64      8     highest number given to an inode, u64; at least 1, the root's
//	72      8     highest number given to an open file, u64
//	80      8     takeovers so far, u64
//	88      8     1 while background work is paused, else 0
//	96      8     inode slots that were ever in use, u64
//	104     8     handle slots that were ever in use, u64
//	112     8     the series of the segments' stamps, u64; 0: not set.
//	              Binaries that do not know it ignore it.
//	512     272   text: the kernel's INIT request
//	784     272   text: the reply to it
//	1056    272   text: the mount's device, as in mountinfo
//	1328    272   text: the mount's name (its source in mountinfo)
//	1600    256   8 startups of 32 bytes
//	2048    2048  256 aborts, u64: the inode's number << 22 | the thread ID; 0: free.
//	              Binaries that do not know them ignore them.
//	4096    16384 64 exchanges of 256 bytes
//	20480   …     the inode slots, of 128 bytes; then the handle slots, of 64 bytes
//
// A text has its length (u64; 0: not set), its checksum (u64) and a buffer of 256 bytes.
// A slot is free when its first word is 0.
//
//	inode slot                                        handle slot
//	0   8   number, u64                               0   8   number, u64
//	8   8   lookups, u64, mutable                     8   8   number of the inode, u64
//	16  4   mutable: bit 31: Inode.Kept;              16  8   unique of the request that opened it, u64
//	        bits 0 to 15: Inode.SyncError             24  4   flags of open(2), u32
//	20  4   type of the file handle, i32              28  4   checksum, u32, of bytes 0 to 27
//	24  2   format (S_IFMT), u16                      32  32  zeros
//	26  1   bytes of the file handle
//	27  1   zero                                      exchange
//	28  4   checksum, u32, of bytes 0 to 7, 20 to     0   8   unique of the request, u64
//	        27 and 32 to 127                          8   8   checksum, u64, of bytes 16 to 255
//	32  96  the file handle, then zeros               16  8   how many exchanges came before, u64
//	                                                  24  8   zeros
//	                                                  32  112 file handle of the first name: type, i32;
//	                                                          bytes, u32; 96 bytes; 8 zeros
//	startup                                           144 112 the same of the second name
//	0   8   process id, u64; 0: free
//	8   8   process start time, u64, in clock ticks since boot
//	16  8   until when its reads must not fail, mutable: u64,
//	        nanoseconds since 1970; 0: the startup has finished
//	24  8   when the startup began, mutable: u64,
//	        nanoseconds since 1970; 0: not known
const (
	tableMagic = "tierfsHT"
	// tableVersion is the version of a new table. A takeover keeps the version, so a mount that 0.10.0 has
	// taken over can also have the versions from oldestVersion on, which have the same layout.
	tableVersion  = 6
	oldestVersion = 3

	headerSize = 4096
	versionAt  = 8
	sumAt      = 12
	inodesAt   = 16
	handlesAt  = 24
	lastNodeAt, lastHandleAt,
	takeoversAt, pausedAt,
	usedInodesAt, usedHandlesAt = 64, 72, 80, 88, 96, 104
	stampSeriesAt = 112

	maxTextBytes = 256 // the longest text, in bytes
	textSize     = 16 + maxTextBytes
	requestAt    = 512
	replyAt      = requestAt + textSize
	deviceAt     = replyAt + textSize
	nameAt       = deviceAt + textSize

	exchangeSize = 256
	exchanges    = 64

	slotsAt    = headerSize + exchanges*exchangeSize
	inodeSize  = 128
	handleSize = 64

	maxInodes  = 16 << 20
	maxHandles = 4 << 20

	// growth is the number of bytes that are allocated at a time for slots.
	growth = 64 << 10
)
