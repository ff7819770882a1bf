// Package format defines names and encodings: the files in a backing directory (backing), the keys
// and manifests in a store (storefmt, sharekey), compression and encryption (codec, bucket), the
// objects of the backup, and the shared memory that one daemon leaves to the next (session). Every released
// format must stay readable. A new encoding of segments is implemented in codec, gets its number in
// package marker, and is selected in internal/store/remote.
package format
