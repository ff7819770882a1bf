// Package integration contains the black-box tests. They run the real binary on real mounts, with
// an unmodified Kafka broker and both kinds of store, through operator actions and crashes. The
// subpackages include test utilities that the demo and the benchmarks share.
//
// Every test has its own directory and leaves no mount, process or file behind, even when it fails.
// TIERFS_SOAK=1 makes outages longer and runs more rounds.
package integration
