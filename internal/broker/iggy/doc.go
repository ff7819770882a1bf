// Package iggy reads what a restore of an Apache Iggy node needs besides the segments: the
// server's metadata, the small files of a partition, and the timestamps that tell one lineage of a
// partition from the next. It reads backing directories and writes nothing.
package iggy
