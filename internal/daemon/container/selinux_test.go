package container

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// The tables follow the sources of the kernel and the runtimes. None is from a node with SELinux.
func TestRelabels(t *testing.T) {
	const (
		table = `900 800 0:90 / / rw,relatime - overlay overlay rw,%s,lowerdir=/l,upperdir=/u,workdir=/w
901 900 259:1 %s/resolv.conf /etc/resolv.conf rw,relatime - xfs /dev/nvme0n1p1 rw,seclabel
902 900 259:5 / /volume rw,relatime shared:7 - ext4 /dev/nvme2n1 rw,%s
903 902 0:95 / /volume/log rw,nosuid,nodev shared:9 - fuse.tierfs 1234 rw,user_id=0,group_id=0
`
		context    = `context="system_u:object_r:container_file_t:s0:c1,c2"`
		containerd = "/var/lib/containerd/io.containerd.grpc.v1.cri/sandboxes/ab"
		crio       = "/containers/storage/overlay-containers/ab/userdata"
	)
	for name, c := range map[string]struct {
		root, runtime, volume string
		want                  bool
	}{
		"containerd with SELinux":    {context, containerd, "seclabel", true},
		"a volume with a context":    {context, containerd, context + ",seclabel", false},
		"a volume without labels":    {context, containerd, "noquota", false},
		"SELinux only in the kernel": {"seclabel", containerd, "seclabel", false},
		"no SELinux":                 {"xino=off", containerd, "noquota", false},
		"CRI-O":                      {context, crio, "seclabel", false},
	} {
		mounts, err := mountinfo.Parse(strings.NewReader(fmt.Sprintf(table, c.root, c.runtime, c.volume)))
		if err != nil {
			t.Fatal(err)
		}
		if got := relabels(mounts, "259:5"); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
