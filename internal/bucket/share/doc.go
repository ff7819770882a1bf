// Package share lets several volumes use one object for a segment that is identical in all of them.
// It deals only with an object store and keys, and knows nothing about disks or brokers.
//
// All uploads of the same bytes are in one [Folder]:
//
//	{share_prefix}/_shared/{group}/{topic-partition}/{base offset:020}-{XXH3-128 of the bytes}/
//	    {upload id}.log, {upload id}.side   the objects of an upload
//	    {upload id}.{reference id}.ref      reference: the volume named in the body needs them
//	    {upload id}.{attempt id}.doomed     deletion notice: a volume is about to delete them
//	    {upload id}.bad                     they are damaged, and must not be adopted
//	    claim.{N}                           upload claim: a volume is uploading
//	{share_prefix}/_shared/{group}/
//	    members/{volume}                    member object: the volume is in the group
//
// The volumes need no consensus, and each may stop at any step for any length of time. The protocol
// guarantees the following. If a volume writes its reference, then finds no deletion notice, and
// then finds the object, the object exists for as long as the reference does.
//
//   - An adopter writes its reference, then checks for a deletion notice, and then checks the
//     object.
//   - A deleter removes its reference, and stops if another reference exists. Otherwise it writes
//     its own deletion notice, waits, and checks for references again. If a reference has appeared,
//     it removes its notice. Otherwise it deletes the objects, and later the notice.
//
// If a reference and a notice are written at the same time, at least one of the two volumes
// therefore sees the other's object. Each deletion attempt has its own notice, because the first
// attempt to end would otherwise remove the notice of an attempt that continues. Each marker has
// its own reference, because releasing an old marker would otherwise remove the reference of a new
// marker in the same volume. No volume removes another attempt's notice while the object exists.
// The tests of this package run these steps in every interleaving.
//
// A full store refuses the notice. The deleter then deletes the sidecar object in its place, with the
// same wait and the same check afterwards, and an adopter takes a missing sidecar object for a notice.
// The deleter also waits and checks before that step. It thus costs an adopter the sidecar object only
// if the store accepts the reference between two refused notices, and the check does not list it.
//
// A listing may be stale. A volume repeats a listing that lacks an object that the volume itself
// has written.
package share
