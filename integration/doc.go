// Package integration groups the black-box tests. They run the real binary on real mounts, with an
// unmodified Kafka broker and real store servers. Each subdirectory is named after what it tests,
// except for bench and demo, which are programs, and internal, which has the shared utilities.
//
// Every test has its own directory and leaves no mount, process or file behind, even when it fails.
// TIERFS_SOAK=1 makes outages longer and runs more rounds.
//
// A build tag on a test file selects its suite. A file with Test functions therefore declares
// nothing that another file uses; shared helpers are in files without Test functions.
package integration
