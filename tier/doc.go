// Package tier opens a volume: one log directory whose segments are on the local disk, in the
// store, or both. Packages fs and upload take the [Volume] that [Open] returns.
//
// The code is in internal/volume. Its package segments describes the states of a segment and the
// lock order. This package keeps the released names, as aliases and forwarders in its compat files.
// Inside the module it is used only where a released signature needs it.
//
// # Guarantees
//
//   - A local copy is removed only after a verified object with exactly the same bytes exists, and
//     a durable marker refers to that object.
//   - A key is never reused. Before a segment's data changes, its marker durably becomes a
//     tombstone. Crash recovery removes a tombstone only if a remote segment still has a valid
//     marker for the upload. In that case the data never changed, and the object is its only copy.
//   - A read of a remote segment returns exactly the segment's bytes, or fails.
//   - No lock of a file or of the segment table is held across a store request, the checksumming of
//     a file, or a flush of segment data.
//   - A crash between any two steps leaves a state that [Open] finishes or undoes.
package tier
