// Package kernels has the tests that must hold on each kernel and with each systemd that people
// run, and runs them on others than this machine's.
//
// TestMainPath and TestWriterUnderKills run on whatever kernel there is. TestKernels boots each
// kernel that scripts/kernels.sh has fetched in a virtual machine (QEMU, with KVM if the machine
// has it), and runs them there, together with tests of package fs. The first process of that
// machine is the command guest.
//
// TestUnderSystemd starts a real systemd in namespaces, with the units of this project: this
// machine's, and the one that scripts/systemd.sh has fetched.
//
// Without KVM the machines are emulated, with fewer kills. TIERFS_KERNELS_KILLS sets how many, and
// TIERFS_KERNELS_ONLY="model,kills" runs only these parts of the plan.
//
// `make test` runs what needs nothing fetched, `make test-systemd` also the tests under systemd 254
// and 257, and `make test-kernels` all of it.
package kernels
