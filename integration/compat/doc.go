// Package compat tests this version against the released ones. It opens a sample that the last
// release wrote, upgrades running mounts of the releases, and checks that they refuse newer
// formats.
//
// The tests build the releases from the repository's history, so they need a clone that has it.
package compat
