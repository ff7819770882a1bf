// Package reader reads the remote segments of a volume through the chunk cache. It verifies every
// byte with the segment's batch checksums or block checksums, and falls back to the uploaded index
// and to other copies of the segment. It predicts where a consumer will read in the other partitions
// of its topic, and keeps the start files, from which a starting broker reads without the store.
//
// A read returns exactly the segment's bytes, or fails. The package changes neither a marker nor an
// object: it reports a bad upload through [File.Suspect]. Package coldread decides how long a read
// may wait.
//
// # Lock order
//
// A read holds no lock, because objects are immutable, and [State] consists of atomic values. The
// lock of [StartFiles] is a leaf.
package reader
