// Package disk opens and locks the backing directory of a volume, and runs the durable steps on it.
// It keeps the small state files that concern the whole volume: the format version, the
// housekeeping state, and the attributes of the root. It knows nothing about segments.
//
// Package backing defines the names and formats of the files.
//
// # Lock order
//
// All locks of this package are held across disk I/O. A directory's listing lock comes after the
// locks of files, and before the segment table's. The locks of [Format] and [Housekeeping] are held
// during a [Disk.Step], which takes only the locks of the reserve.
package disk
