// Package storeconn opens the object store that the settings name.
//
// Commands use [With], or [Open] for the bare store. A mount uses [Connect], whose [Conn] adds the
// retries, deadlines and priorities that each use needs, tracks whether the store is reachable, and
// reopens the store when its credentials or certificates change.
package storeconn
