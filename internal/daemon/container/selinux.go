package container

import (
	"strings"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// Relabels reports whether containerd may relabel the volume of dir for SELinux when it creates the
// broker's container. The kernel refuses to label the files of a FUSE mount, and containerd, unlike
// CRI-O, then fails. Relabels cannot recognize a hostPath, which the kubelet never has relabeled.
//
// tablePath is /proc/self/mountinfo, except in tests.
func Relabels(tablePath, dir string) (bool, error) {
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return false, err
	}
	table, err := mountinfo.ReadFile(tablePath)
	if err != nil {
		return false, err
	}
	return relabels(table, volumeOf(mounts, dir).Device), nil
}

// relabels is [Relabels] for a mount table, and the device of the volume.
func relabels(table []mountinfo.Mount, device string) bool {
	var containerd, selinux, labeledFiles bool
	for _, m := range table {
		// containerd mounts files such as /etc/resolv.conf from the directory of its CRI plugin.
		if strings.Contains(m.Root, "/io.containerd.grpc.v1.cri/") {
			containerd = true
		}
		// The root has a context only if the runtime uses SELinux, even in a privileged container.
		// SELinux in the kernel alone causes no relabeling.
		if m.Point == "/" {
			selinux = m.HasOption("context")
		}
		if m.Device == device {
			labeledFiles = m.HasOption("seclabel") && !m.HasOption("context")
		}
	}
	return containerd && selinux && labeledFiles
}
