// Package storefmt defines what a volume keeps in the store: its keys, its owner and heartbeat
// objects, and its manifests. The keys are:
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
// Package sharekey defines the keys of objects that several volumes share. Package remote defines
// the content of a segment's objects.
package bucket
