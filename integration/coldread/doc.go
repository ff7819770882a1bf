// Package coldread tests reads of evicted segments: every system call that reads, the chunk cache
// and its disk, and consumers of five client libraries while the store is slow or unreachable.
package coldread
