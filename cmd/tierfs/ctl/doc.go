// Package ctl has the steps of the commands that need more than one call. It finds the mounts of this
// machine and sends them series of requests, as for an upgrade. For a restore or an attach, it opens
// the stores that the arguments name. It prints nothing.
package ctl
