// Package loop has what the background loops of a volume share: the [Gate], and the ways in which a loop
// waits for work.
//
// The gate is closed during a pause, before the store has confirmed that this mount owns the volume, and
// after the store has shown that it does not. The loops then put, evict and delete nothing. The exception
// is a full store, which refuses the claim: see [Gate.MayDelete].
package loop
