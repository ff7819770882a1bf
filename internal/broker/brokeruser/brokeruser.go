// Package brokeruser finds the user that a broker runs as, from the files in its log directory.
//
// That user need not own the directory: it may write there through a group or an ACL, may have got
// another uid, or may be root. With a strict umask, the directory's owner then cannot read its files.
//
// The evidence is a file that the broker writes itself. The directory's owner can give any file that
// name, but cannot choose the content of another user's file, so the content must be the broker's too.
// The owner can also keep a file that root has left, so such a file says nothing about later files.
package brokeruser

import (
	"regexp"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// evidence is a file in the root of a log directory.
type evidence struct {
	path string
	// byAdmin is set if root may have written the file for another user, as with `sudo kafka-storage.sh`.
	byAdmin bool
	// atStartup is set if the broker does not rewrite the file while it runs. Root's file then cannot show that
	// the broker still runs as root.
	atStartup bool
	content   *regexp.Regexp // matches from the first byte on, because other files may quote such content
}

// headSize is the number of bytes that are compared.
const headSize = 64 << 10

var checkpoint = regexp.MustCompile(`^0\n(0\n$|\d+\n[\w.-]+ \d+ \d+\n)`)

// candidates has the files that a broker replaces most often first. Only the first one that has content
// and is not outdated counts.
var candidates = []evidence{
	{path: "replication-offset-checkpoint", content: checkpoint},
	{path: "recovery-point-offset-checkpoint", content: checkpoint},
	{path: "__cluster_metadata-0/quorum-state", content: regexp.MustCompile(`^\{("clusterId":"[\w-]*",)?"leaderId":`)},
	// No other key may follow, because server.properties has node.id too, next to its passwords.
	{path: "meta.properties", byAdmin: true, content: regexp.MustCompile(`^(#.*\n)*((version|(cluster|node|broker|directory)\.id)=[\w-]+\n)+$`)},
	// Iggy writes its settings at each startup.
	{path: "runtime/current_config.toml", atStartup: true, content: regexp.MustCompile(`^(\n|[\s\[\]].*\n|\w+ = .*\n)*\[tcp\]\n`)},
}

// Files describes the files that a broker creates.
type Files struct {
	UID, GID uint32
	Mode     uint32 // the permission bits; 0 if no file shows them
}

// FilesOf returns the attributes of a file that the broker itself has created in the root of a log
// directory. The content does not matter, because the result permits no read of an existing file.
func FilesOf(root int) Files {
	for _, e := range candidates {
		var st unix.Stat_t
		if !e.byAdmin && linux.Stat(root, e.path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG {
			return Files{UID: st.Uid, GID: st.Gid, Mode: st.Mode & 0o666}
		}
	}
	return Files{}
}

// maxDepth is the depth of Iggy's partitions, in streams/N/topics/N/partitions/N.
const maxDepth = 6

// OwnerOf is like [linux.OwnerOf] for a log directory or a directory in it, and adds the broker's user.
// dir must stay open while the result is used.
func OwnerOf(dir int) (linux.Owner, error) {
	owner, err := linux.OwnerOf(dir)
	owner.Also = func(fd int, file *unix.Stat_t) bool { return mayRead(dir, maxDepth, fd, file) }
	return owner, err
}

// mayRead reports whether the broker's user could read an open file. It searches a directory, and then at
// most depth of its ancestors, for the evidence.
func mayRead(dir, depth, fd int, file *unix.Stat_t) bool {
	for _, e := range candidates {
		head, st := readHead(dir, e.path)
		if len(head) > 0 && !e.isOutdated(&st, file) {
			return e.content.Match(head) && e.allows(&st, fd, file)
		}
	}
	if depth == 0 {
		return false
	}

	parent, err := unix.Openat(dir, "..", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(parent)
	return mayRead(parent, depth-1, fd, file)
}

// checkpointLag is how long a running Kafka may take to rewrite a checkpoint, with a wide margin.
const checkpointLag = 10 * time.Minute

// isOutdated reports whether root had stopped writing the evidence with the attributes st when a file was
// last written or renamed. The directory's owner can neither set back a ctime, nor touch root's evidence.
func (e evidence) isOutdated(st, file *unix.Stat_t) bool {
	if st.Uid != 0 || e.byAdmin || file.Mode&unix.S_IFMT == unix.S_IFDIR {
		return false
	}
	return time.Unix(file.Ctim.Unix()).Sub(time.Unix(st.Mtim.Unix())) > checkpointLag
}

// allows reports whether valid evidence with the attributes st shows that the broker could read a file.
func (e evidence) allows(st *unix.Stat_t, fd int, file *unix.Stat_t) bool {
	switch {
	case st.Uid != 0:
		return linux.Owner{UID: st.Uid, GID: st.Gid}.MayReadOpen(fd, file)
	case e.atStartup:
		return false
	case e.byAdmin: // only its own content is known to have no secret
		return st.Dev == file.Dev && st.Ino == file.Ino
	}

	// A root with a lax umask needs no exception, and its file may be from a `sudo cp`.
	return st.Mode&unix.S_IROTH == 0
}

// readHead returns the beginning of a regular file, or nothing if that cannot be read.
func readHead(dir int, path string) (head []byte, st unix.Stat_t) {
	fd, err := linux.Open(dir, path, unix.O_RDONLY, 0)
	if err != nil {
		return nil, st
	}
	defer unix.Close(fd)

	if unix.Fstat(fd, &st) != nil {
		return nil, st
	}
	head = make([]byte, min(st.Size, headSize))
	n, _ := linux.Reader(fd).ReadAt(head, 0) // a short read matches less
	return head[:n], st
}
