// Package bucket defines what tierfs keeps in an object store: the names of the objects, the owner and
// heartbeat objects, and the manifests. The packages below it have the larger formats and protocols.
//
// A [Bucket] is a store with the decisions about its objects: their keys and their compression. Code
// that encrypts or decrypts takes a Bucket, which cannot be built without a decision about the keys.
// Code that only lists, deletes or copies objects takes an [objstore.Store], which a Bucket also is.
//
// shared_keys.go has the names of the objects that several volumes share. Those of one volume are:
//
//	{prefix}/{volume}/owner                  JSON: [Owner], which may upload and delete
//	{prefix}/{volume}/.tierfs/alive-{epoch}  JSON: [Heartbeat], rewritten periodically
//	{prefix}/{volume}/{path}/{incarnation}/{base offset:020}-{upload id}{suffix}
//
// Here {volume} is the volume's name, and {path} is the partition's path at the time its
// incarnation was created. The suffix is ".log" for the segment and ".side" for the sidecar object.
// An upload without [marker.FlagSidecar] instead has one object for each sidecar file, with that
// file's suffix.
//
// Package remote defines the content of a segment's objects.
package bucket
