// Package recovery tests the commands that bring data back from the store to a real Kafka: restore,
// attach and seed. It also tests the saved cluster state, and the recovery test of a running mount.
package recovery
