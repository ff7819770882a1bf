// Package crash contains the crash matrix. The real daemon serves a real mount under a broker-like
// workload, and kills itself with SIGKILL before and after each durable step of package volume. The
// test then mounts again and verifies every byte.
//
// The daemon under test is built with the tag crashpoints; other builds contain no crash points. An
// in-memory ledger records the acknowledged operations. An operation that the kill interrupted may
// or may not have taken effect. The test fails if a step is missing from the matrix, or if a crash
// point is not reached. TIERFS_SOAK=1 kills the daemon 20 times at each point.
//
// The second half of the matrix kills only the daemon, and a new daemon takes over the mount. The
// workload must not notice: no call fails, no outcome is uncertain, and open files stay open. This
// half runs in both write modes.
package crash
