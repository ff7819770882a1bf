// Package bucketfs implements `tierfs mount --read-only`: a FUSE file system that shows the
// partitions in a store as a broker has them. It never writes to the store.
//
//	mount.go      mounts, polls the store and unmounts
//	tree.go       the directories, which are rebuilt from a new catalog in every interval
//	partition.go  the files of a partition, which are loaded at the first access in an interval
//	segment.go    reads of a segment, through package segread
//	node.go       the translation to go-fuse
//
// Every file is immutable. Its inode is derived from its path and the checksum of its content, so a
// name that gets other content also gets another inode. The kernel's page cache therefore never
// needs an invalidation, and an open file keeps its bytes.
package bucketfs
