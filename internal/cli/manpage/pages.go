package manpage

import (
	"strings"

	"github.com/tierfs/tierfs/config"
)

// MountHelper returns the man page of the helper that mount(8) calls.
func MountHelper(release string) *Page {
	m := New("mount.tierfs", 8, release, "mounts tierfs for mount(8) and /etc/fstab")
	m.Macro("SH", "DESCRIPTION")
	m.Prose(`mount(8) runs this helper for the file system type tierfs. The first argument is the backing directory or the store, and the second is the mount point:

  mount -t tierfs -o store=s3://my-bucket/kafka /var/lib/kafka /var/lib/kafka
  mount -t tierfs s3://my-bucket/kafka /var/lib/kafka

Every setting except a secret is a mount option, such as cache.size=10GiB.`)
	m.Macro("SH", "SEE ALSO")
	m.Line(Reference("tierfs-mount", 8) + ", " + Reference("tierfs.toml", 5))
	return m
}

// Settings returns the man page of the settings file.
func Settings(release string) *Page {
	m := New("tierfs.toml", 5, release, "settings of tierfs")
	m.Macro("SH", "DESCRIPTION")
	m.Prose("The file " + config.DefaultFile + `, or the one that --config names, is written in TOML. Flags override environment variables, which override the file, which overrides the defaults.

A line such as store.url = "s3://my-bucket/kafka" names the store, as --store and TIERFS_STORE do.

The flag of a setting such as cache.chunk_size is --cache-chunk-size, and its environment variable is TIERFS_CACHE_CHUNK_SIZE.

Durations are written "300 ms", "6 h" or "1 d", sizes "64 MiB" or "4 GB".`)
	section := ""
	for _, k := range config.Keys() {
		dot := strings.LastIndexByte(k.Path, '.')
		if k.Path[:dot] != section {
			section = k.Path[:dot]
			m.Macro("SH", "["+section+"]")
		}
		value := k.Default
		if value != "" {
			value = " = " + value
		}
		m.Item(k.Path[dot+1:]+value, k.Help)
	}
	m.Macro("SH", "SEE ALSO")
	m.Line(Reference("tierfs", 8) + ", " + Reference("tierfs-config", 8) + ", " + Reference("tierfs-reload", 8))
	return m
}
