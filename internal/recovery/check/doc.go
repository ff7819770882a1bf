// Package check finds damaged or missing markers, segments and objects in a backing directory and
// its store.
//
// [Run] changes nothing, and may run while the volume is mounted. It checks a suspicious directory
// a second time, because an operation in flight can look like damage. [Repair] fixes the findings
// that can be fixed without losing data, and requires that the volume is not mounted.
// [Recovery] reads a sample of a volume from the store alone.
package check
