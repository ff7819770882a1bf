package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A file is an entry of the packages.
type file struct {
	path string // where it is installed
	data []byte
	mode fs.FileMode
	link string // target of a symbolic link; empty for a regular file
}

// places contains the installation directories.
type places struct {
	prefix string // /usr or /usr/local
	zsh    string // directory of completions, below share
}

var (
	deb = places{"/usr", "zsh/vendor-completions"}
	rpm = places{"/usr", "zsh/site-functions"}
	// installed manually, possibly over an earlier version
	unpacked = places{"/usr/local", "zsh/site-functions"}
)

// units are the suffixes of systemd units. Other files in their directory are examples.
var units = []string{".service", ".socket", ".target", ".path", ".timer", ".slice", ".mount"}

// files lists what belongs into a package.
func (r release) files(to places) ([]file, error) {
	binary, err := os.ReadFile(r.binary)
	if err != nil {
		return nil, err
	}
	share := to.prefix + "/share/"
	list := []file{
		{path: to.prefix + "/bin/tierfs", data: binary, mode: 0o755},
		{path: to.prefix + "/sbin/mount.tierfs", link: "../bin/tierfs"},
		{path: to.prefix + "/sbin/umount.fuse.tierfs", link: "../bin/tierfs"},
	}
	trees := []struct {
		from string
		to   func(name string) string
	}{
		{r.texts, func(name string) string { return share + strings.Replace(name, "zsh/site-functions", to.zsh, 1) }},
		{filepath.Join(r.project, "packaging/systemd"), func(name string) string {
			if !strings.Contains(name, "/") && slices.Contains(units, path.Ext(name)) {
				return to.prefix + "/lib/systemd/system/" + name
			}
			return share + "tierfs/systemd/" + name
		}},
		{filepath.Join(r.project, "packaging/sysctl"), func(name string) string { return to.prefix + "/lib/sysctl.d/" + name }},
		{filepath.Join(r.project, "packaging/grafana"), func(name string) string { return share + "tierfs/grafana/" + name }},
		{filepath.Join(r.project, "packaging/prometheus"), func(name string) string { return share + "tierfs/prometheus/" + name }},
		{filepath.Join(r.project, "cmd/tierfs/bench/fio"), func(name string) string { return share + "tierfs/fio/" + name }},
		{filepath.Join(r.project, "docs"), func(name string) string { return share + "doc/tierfs/" + name }},
	}
	for _, tree := range trees {
		err := eachFile(tree.from, func(name string, data []byte) {
			if !strings.HasSuffix(name, "_test.yml") {
				list = append(list, file{path: tree.to(name), data: data, mode: 0o644})
			}
		})
		if err != nil {
			return nil, err
		}
	}
	licenses, err := r.licenseFiles(share)
	if err != nil {
		return nil, err
	}
	list = append(list, licenses...)
	changelog, err := os.ReadFile(filepath.Join(r.project, "CHANGELOG.md"))
	if err != nil {
		return nil, err
	}
	list = append(list, file{path: share + "doc/tierfs/CHANGELOG.md", data: changelog, mode: 0o644})
	for i := range list { // units and examples name the program by its path
		if strings.Contains(list[i].path, "/systemd/") {
			text := strings.ReplaceAll(string(list[i].data), "/usr/local/bin/tierfs", "/usr/bin/tierfs")
			list[i].data = []byte(strings.ReplaceAll(text, "/usr/bin/tierfs", to.prefix+"/bin/tierfs"))
		}
	}
	sortFiles(list)
	return list, nil
}

// licenseFiles returns the license of tierfs and those of the code that is linked into it.
func (r release) licenseFiles(share string) ([]file, error) {
	own, err := os.ReadFile(filepath.Join(r.project, "LICENSE"))
	if err != nil {
		return nil, err
	}
	others, err := os.ReadFile(r.licenses)
	if err != nil {
		return nil, err
	}
	return []file{
		{path: share + "doc/tierfs/copyright", data: own, mode: 0o644},
		{path: share + "doc/tierfs/third-party-licenses.txt", data: others, mode: 0o644},
	}, nil
}

func sortFiles(list []file) {
	slices.SortFunc(list, func(a, b file) int { return strings.Compare(a.path, b.path) })
}

// eachFile reads the regular files below a directory; name is relative to it. A missing directory
// is treated as empty.
func eachFile(dir string, f func(name string, data []byte)) error {
	if _, err := os.Stat(dir); os.IsNotExist(err) {
		return nil
	}
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			f(name, data)
		}
		return err
	})
}
