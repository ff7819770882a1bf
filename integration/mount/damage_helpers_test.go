//go:build system

package mount

import (
	"bytes"
	be "encoding/binary"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/marker"
)

// damage describes a corruption of one partition that occurs while the volume is unmounted.
type damage struct {
	topic string // topic names the damage. A topic that begins with "held" is not evicted beforehand.
	// fresh runs before the first mount, and inject after everything is tiered. dir is the
	// partition's directory.
	fresh, inject func(p *fixture.Plain, dir string)

	lost     bool     // reads of the first segment fail, with EIO
	differs  bool     // the segment's name resolves to other contents, as in the backing directory
	wantLog  []string // words of one line of the daemon's log
	finds    []string // words of one line of `tierfs check`; empty if it finds nothing
	mounted  []string // replaces finds once a mount has seen the damage
	deep     bool     // only `tierfs check --deep` finds it
	repaired bool     // a mount repairs it, so that a later check need not find it
	evicted  bool     // once the mount knows of it, the intact object replaces the file
}

// These are the backing file names of a partition's first segment.
const (
	first  = "/00000000000000000000"
	log    = first + ".log"
	index  = first + ".index"
	remote = first + ".remote"
)

// editMarker modifies the marker of the first segment.
func editMarker(change func(p *fixture.Plain, rec *marker.Marker)) func(*fixture.Plain, string) {
	return func(p *fixture.Plain, dir string) {
		rec, err := marker.Parse(p.Read(dir + remote))
		p.Must(err)
		change(p, &rec)
		b := rec.Marshal()
		overwrite(p, dir+remote, b[:])
	}
}

// twin gives the uploaded first segment a remote file too, with the same marker.
func twin(p *fixture.Plain, dir string) { p.Write(dir+remote, p.Read(dir+first+".uploaded")) }

// bytesOf modifies the encoded marker of the first segment.
func bytesOf(change func(b []byte) []byte) func(*fixture.Plain, string) {
	return func(p *fixture.Plain, dir string) { overwrite(p, dir+remote, change(p.Read(dir+remote))) }
}

// made replaces a file of the first segment with the file that how creates.
func made(name string, how func(path string) error) func(*fixture.Plain, string) {
	return func(p *fixture.Plain, dir string) {
		p.Must(os.RemoveAll(p.Path(dir + name)))
		p.Must(how(p.Path(dir + name)))
	}
}

func mkdir(path string) error { return os.Mkdir(path, 0o755) }
func fifo(path string) error  { return unix.Mkfifo(path, 0o644) }
func null(path string) error  { return unix.Mknod(path, unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))) }
func socket(path string) error {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err == nil {
		l.SetUnlinkOnClose(false)
		err = l.Close()
	}
	return err
}
func linkTo(target string) func(string) error {
	return func(path string) error { return os.Symlink(target, path) }
}

// object modifies an object of the partition's first segment. If change returns nil, the object is
// removed.
func object(suffix string, change func(b []byte) []byte) func(*fixture.Plain, string) {
	return func(p *fixture.Plain, dir string) {
		path := objectFile(p, dir, suffix)
		b, err := os.ReadFile(path)
		p.Must(err)
		if b = change(b); b == nil {
			p.Must(os.Remove(path))
			return
		}
		p.Must(os.WriteFile(path, b, 0o600))
	}
}

// objectFile is the file that the store keeps of the first segment.
func objectFile(p *fixture.Plain, dir, suffix string) string {
	p.T.Helper()
	found := ""
	p.Must(filepath.WalkDir(p.Store.Root, func(path string, e fs.DirEntry, err error) error {
		if strings.Contains(path, "/"+dir+"/") && strings.Contains(path, first+"-") && strings.HasSuffix(path, suffix) {
			found = path
		}
		return err
	}))
	if found == "" {
		p.T.Fatalf("the first segment of %s has no %s object", dir, suffix)
	}
	return found
}

func gone([]byte) []byte      { return nil }
func short(b []byte) []byte   { return b[:len(b)-1] }
func flipped(b []byte) []byte { b = bytes.Clone(b); b[len(b)/2] ^= 1; return b }

// flippedRecord flips a bit that a batch's checksum covers. The middle of a segment is a base offset, which none does.
func flippedRecord(b []byte) []byte { b = bytes.Clone(b); b[len(b)/2+1000] ^= 1; return b }

// file changes a file of the partition.
func file(name string, change func(b []byte) []byte) func(*fixture.Plain, string) {
	return func(p *fixture.Plain, dir string) {
		if b := change(p.Read(dir + name)); b != nil {
			overwrite(p, dir+name, b)
			return
		}
		p.Must(os.Remove(p.Path(dir + name)))
	}
}

// overwrite gives a file other content and leaves its times.
func overwrite(p *fixture.Plain, name string, b []byte) {
	p.T.Helper()
	info, err := os.Stat(p.Path(name))
	p.Must(err)
	p.Write(name, b)
	if p.Logs[name] != nil {
		p.Logs[name] = b
	}
	p.Must(os.Chtimes(p.Path(name), info.ModTime(), info.ModTime()))
}

// outside points beyond the end of the segment.
func outside(b []byte) []byte {
	b = bytes.Clone(b)
	be.BigEndian.PutUint32(b[len(b)-4:], 1<<30)
	return b
}

// damagedMarkers returns the kinds of marker damage.
func damagedMarkers() []damage {
	quarantined := []string{"quarantined", remote[1:21]}
	invalid := []string{remote, "is not a valid marker"}
	return []damage{
		{topic: "short", lost: true, inject: bytesOf(short), wantLog: quarantined, finds: invalid},
		{topic: "long", lost: true, inject: bytesOf(func(b []byte) []byte { return append(b, 0) }), wantLog: quarantined, finds: invalid},
		{topic: "empty", lost: true, inject: bytesOf(func(b []byte) []byte { return []byte{} }), wantLog: quarantined, finds: invalid},
		{topic: "magic", lost: true, inject: bytesOf(func(b []byte) []byte { b[0] ^= 1; return b }), wantLog: quarantined, finds: invalid},
		{topic: "version", lost: true, inject: bytesOf(func(b []byte) []byte { b[8]++; return b }), wantLog: quarantined, finds: []string{remote, "is a marker from a newer version"}},
		{topic: "checksum", lost: true, inject: bytesOf(func(b []byte) []byte { b[104] ^= 1; return b }), wantLog: quarantined, finds: invalid},
		{topic: "unknown", lost: true, wantLog: quarantined, finds: []string{remote, "refers to incarnation"},
			inject: editMarker(func(_ *fixture.Plain, rec *marker.Marker) { rec.Incarnation = marker.NewIncarnation() })},
		{topic: "other", lost: true, wantLog: nil, finds: []string{remote, "is not in the store"},
			inject: editMarker(func(p *fixture.Plain, rec *marker.Marker) {
				good, err := marker.Parse(p.Read("good-0" + remote))
				p.Must(err)
				rec.Incarnation = good.Incarnation
			})},
		{topic: "dirmarker", differs: true, inject: made(remote, mkdir), finds: []string{remote, "is a directory"}},
		{topic: "linkmarker", differs: true, inject: made(remote, linkTo("elsewhere")), finds: []string{remote, "is a symbolic link"}},
		{topic: "nomarker", differs: true, inject: file(remote, gone), finds: []string{index, "is an index file whose segment is missing"}},
		{topic: "heldshort", repaired: true, wantLog: []string{"a marker is unusable", first[1:]}, finds: []string{first + ".uploaded", "is not a valid marker"},
			inject: file(first+".uploaded", short)},
		{topic: "helddirrecord", finds: []string{first + ".uploaded", "is a directory"}, inject: made(first+".uploaded", mkdir)},
		{topic: "heldbytes", deep: true, evicted: true, finds: []string{log, "does not match the checksum in its marker"}, inject: file(log, flippedRecord)},
		{topic: "heldsize", repaired: true, evicted: true, finds: []string{first + ".uploaded", "has"}, inject: file(log, short)},
		{topic: "heldgone", differs: true, inject: file(log, gone),
			finds: []string{index, "is an index file whose segment is missing"}, mounted: []string{log, "was removed, and not by the broker"}},
	}
}

// damagedObjects returns the kinds of damage in the store.
func damagedObjects() []damage {
	return []damage{
		{topic: "object-gone", lost: true, inject: object(".log", gone), finds: []string{remote, "is not in the store"}},
		{topic: "object-short", lost: true, inject: object(".log", short), finds: []string{remote, "bytes; it should have"}},
		{topic: "object-long", inject: object(".log", func(b []byte) []byte { return append(b, 0) }), finds: []string{remote, "bytes; it should have"}},
		{topic: "object-empty", lost: true, inject: object(".log", func([]byte) []byte { return []byte{} }), finds: []string{remote, "bytes; it should have"}},
		{topic: "object-bytes", lost: true, inject: object(".log", flipped), deep: true, finds: []string{remote, "does not match the checksum"}},
		{topic: "object-side", inject: object(".side", gone), finds: []string{remote, "is not in the store"}},
		{topic: "heldobject", inject: object(".log", gone), finds: []string{first + ".uploaded", "is not in the store"}},
	}
}

// damagedFiles returns the kinds of damage to a broker's own files.
func damagedFiles() []damage {
	asItIs := func(dir string) []string { return []string{"uploading it as it is", dir, first[1:]} }
	noise := func(b []byte) []byte { return bytes.Repeat([]byte("no batch "), len(b)/9+1)[:len(b)] }
	return []damage{
		{topic: "noise", wantLog: asItIs("noise-0"), deep: true, finds: []string{remote, "fails verification"}, fresh: file(log, noise)},
		{topic: "torn", wantLog: asItIs("torn-0"), deep: true, finds: []string{remote, "fails verification"}, fresh: file(log, short)},
		{topic: "crc", wantLog: asItIs("crc-0"), deep: true, finds: []string{remote, "fails verification"}, fresh: file(log, flipped)},
		{topic: "nothing", fresh: file(log, func([]byte) []byte { return []byte{} })},
		{topic: "beyond", wantLog: []string{"an index does not match", first[1:]}, deep: true, finds: []string{index, "does not match its segment"}, fresh: file(index, outside)},
		{topic: "noindex", fresh: file(index, gone)},
		{topic: "indexnoise", wantLog: []string{"an index does not match", first[1:]}, deep: true, finds: []string{index, "does not match its segment"}, fresh: file(index, noise)},
		{topic: "indexlost", finds: []string{remote, "has no index file"}, inject: file(index, gone)},
		{topic: "indexbeyond", inject: file(index, outside), deep: true, finds: []string{index, "does not match its segment"}},
		{topic: "indexcut", inject: file(index, short), deep: true, finds: []string{index, "does not match its segment"}},
		{topic: "indexdir", fresh: made(index, mkdir), finds: []string{index, "is a directory"}},
		{topic: "indexfifo", fresh: made(index, fifo), finds: []string{index, "is a pipe"}},
		{topic: "indexlink", fresh: made(index, linkTo("../good-0"+index)), finds: []string{index, "is a symbolic link"}},
		{topic: "logdir", differs: true, fresh: made(log, mkdir), finds: []string{log, "is a directory"}},
		{topic: "logfifo", differs: true, fresh: made(log, fifo), finds: []string{log, "is a pipe"}},
		{topic: "logsocket", differs: true, fresh: made(log, socket), finds: []string{log, "is a socket"}},
		{topic: "lognull", differs: true, fresh: made(log, null), finds: []string{log, "is a device"}},
		{topic: "loglink", differs: true, fresh: made(log, linkTo("/nowhere/at/all")), finds: []string{log, "is a symbolic link"}},
		{topic: "logoutside", differs: true, fresh: made(log, linkTo("/etc/passwd")), finds: []string{log, "is a symbolic link"}},
		{topic: "heldtwin", repaired: true, finds: []string{"the segment has two copies"}, inject: twin},
		{topic: "heldothertwin", wantLog: []string{"has both a local and a remote file", first[1:]}, finds: []string{"the segment has two copies"},
			inject: func(p *fixture.Plain, dir string) {
				twin(p, dir)
				editMarker(func(_ *fixture.Plain, rec *marker.Marker) { rec.UploadID = marker.NewUploadID() })(p, dir)
			}},
		{topic: "dirtwin", differs: true, finds: []string{log, "is a directory"}, inject: func(p *fixture.Plain, dir string) { p.Must(mkdir(p.Path(dir + log))) }},
		{topic: "heldremotedir", finds: []string{remote, "is a directory"}, inject: made(remote, mkdir)},
		{topic: "nines", fresh: func(p *fixture.Plain, dir string) { p.Write(dir+"/99999999999999999999.log", []byte("nine")) }},
		{topic: "highest", fresh: func(p *fixture.Plain, dir string) { p.Write(dir+"/18446744073709551615.log", []byte("high")) }},
		{topic: "identity", wantLog: []string{"identity-0"}, finds: []string{"/.tierfs-partition", "cannot be read"}, inject: file("/.tierfs-partition", func(b []byte) []byte { return b[:len(b)/2] })},
		{topic: "identitydir", wantLog: []string{"identitydir-0"}, finds: []string{"/.tierfs-partition", "is a directory"}, inject: made("/.tierfs-partition", mkdir)},
	}
}
