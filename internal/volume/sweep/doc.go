// Package sweep compares a volume's objects in the store with the volume's markers, using one
// listing. An object that no marker refers to is an orphan. A marker without its objects indicates
// data loss. [Orphans] decides which objects are safe to delete.
//
// Keys and markers are read in the same order and merged, so a comparison only needs memory for the
// markers of the largest partition and for the orphans that it has found. It can stop after any
// number of requests and resume later.
//
// The package never acts on a listing alone. It confirms a missing object with a second listing and
// with HEAD. It discards a listing that fails, is out of order, or lacks an object that exists.
package sweep
