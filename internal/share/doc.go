// Package share lets several volumes have one object for each segment that is the same in all of them. It knows an object store and
// keys, no disks and no brokers.
//
// All uploads of the same bytes lie in one [Folder]:
//
//	{share_prefix}/_shared/{group}/{topic-partition}/{start:020}-{XXH3-128 of the bytes}/
//	    {upload id}.log, {upload id}.side   the objects of an upload
//	    {upload id}.{hold id}.ref           somebody needs them; its body names the volume
//	    {upload id}.{attempt id}.doomed     somebody is about to delete them
//	    {upload id}.bad                     they are damaged, and must not be adopted
//	    claim.{N}                           somebody is uploading
//	{share_prefix}/_shared/{group}/
//	    members/{volume}                    a volume that shares
//
// No volumes have to agree on anything, and each may stop at any step for any time. What holds is: who has looked for `doomed` after it
// put its ref, and then found the object, has that object for as long as the ref is there.
//
//   - Who adopts puts its ref, then looks for `doomed`, then at the object.
//   - Who deletes removes its ref and ends if there is another one. Else it puts a `doomed` of its own, waits, and looks for refs again.
//     If one has come, it takes its `doomed` back. Else it deletes the objects, and later the `doomed`.
//
// So of a ref and a `doomed` that are put at the same time, one is seen by the other side. That would not be so if two attempts had
// one `doomed`: the first to end would take away the sign of the other. Nor if a volume had one ref for all its needs: the end of an old
// one would take away the ref of a new one. Nobody removes the `doomed` of another attempt while there is an object. All this is tried in
// every order by the tests of this package.
//
// A listing may be old. One that lacks what its reader itself has put before is made again.
package share
