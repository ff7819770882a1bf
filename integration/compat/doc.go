// Package compat tests this version against the released ones. It opens the disk and the bucket of
// each release, and upgrades running mounts of the last one.
//
// The tests build the releases from the repository's history, so they need a clone that has it.
package compat
