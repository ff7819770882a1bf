// Package ctl is the client side of the commands that act on running mounts. It finds the
// mounts of this machine, and carries out what takes more than one request to a daemon, such as an
// upgrade. It prints nothing.
package ctl
