// Package volumeops carries out the commands that act on one volume and report in the types of the
// control socket: `tierfs check` and `tierfs cache`. A mounted and an unmounted directory therefore
// produce the same output.
//
// [DropChunks] and [WarmCache] run in the daemon. [DropCache] runs in the command's process, because
// it opens files of the mount: a daemon that waited for its own mount could not be replaced.
package volumeops
