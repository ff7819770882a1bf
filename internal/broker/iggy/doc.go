// Package iggy knows the files of an Apache Iggy server besides its segments: the metadata, the small files
// of a partition, and the write-ahead log. It reads backing directories and writes nothing.
package iggy
