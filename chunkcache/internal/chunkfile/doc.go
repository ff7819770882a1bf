// Package chunkfile keeps the files of the chunk cache on a local disk. [Dir] creates, finds and removes
// them, and [File] reads one. A read returns only bytes whose block checksums match. The caller decides
// which files exist.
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
//	chunks/…/{start:020}_{length}_{nonce}   an extent; start and length in bytes, nonce in 16 hex digits
//	*.part                                  a file that is being written; renamed when it is complete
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
// is written every minute and at shutdown. For a file that is not in the table, the mtime is used.
package chunkfile
