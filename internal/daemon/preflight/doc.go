// Package preflight decides whether a directory may be mounted or restored into, and finds out what
// the host allows.
//
// [Open] and [OpenRestoreTarget] lock the directory and write nothing to it. Their errors name the
// command that fixes the problem.
package preflight
