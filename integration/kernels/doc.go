// Package kernels contains the tests that must pass on every commonly used kernel and systemd
// version, and runs them on versions other than the host's.
//
// TestMainPath, TestEAGAIN and TestWriterUnderKills run on the current kernel. TestKernels boots each
// kernel that scripts/kernels.sh has fetched in a virtual machine (QEMU, with KVM if available), and
// runs those tests there, together with tests of package fs. The command guest is the virtual
// machine's init process.
//
// TestUnderSystemd starts a real systemd in namespaces, with this project's units. It uses both the
// host's systemd and the one that scripts/systemd.sh has fetched.
//
// Without KVM, the machines are emulated and the tests perform fewer kills. TIERFS_KERNELS_KILLS
// sets the number of kills, and TIERFS_KERNELS_ONLY="model,kills" runs only the named parts of the
// plan.
//
// `make test-all` runs the tests that need no downloads. `make test-systemd` adds the tests under
// systemd 254 and 257, and `make test-kernels` runs everything.
package kernels
