package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // registers the format
)

var rpmArch = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}

const about = `Tiered storage for log brokers, as a file system
Mounted over the data directory of an unmodified Apache Kafka or Apache Iggy, tierfs uploads
sealed segments to an object store, drops their local copies while the broker holds them open,
and serves later reads from the store.`

// managed makes a package for dpkg ("deb") or rpm ("rpm").
func (r release) managed(format, version string) ([]byte, error) {
	to := map[string]places{"deb": deb, "rpm": rpm}[format]
	list, err := r.files(to)
	if err != nil {
		return nil, err
	}
	// Earlier packages linked to this name from systemd's directory. The link must resolve until
	// postinstall.sh replaces it: a daemon-reload in between would close the mounts' descriptors.
	list = append(list, file{path: to.prefix + "/share/tierfs/systemd/tierfs@.service.d/systemd-254.conf", link: "systemd-257.conf"})
	stage, err := os.MkdirTemp("", "tierfs-packager-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(stage)

	contents := files.Contents{{Destination: "/etc/tierfs", Type: files.TypeDir, FileInfo: &files.ContentFileInfo{Mode: 0o755}}}
	for i, f := range list {
		staged := filepath.Join(stage, strconv.Itoa(i))
		c := &files.Content{Source: staged, Destination: f.path, FileInfo: &files.ContentFileInfo{Mode: f.mode}}
		if f.link != "" {
			c.Source, c.Type = f.link, files.TypeSymlink
		} else if err := os.WriteFile(c.Source, f.data, 0o600); err != nil {
			return nil, err
		}
		contents = append(contents, c)
	}
	scripts := filepath.Join(r.project, "packaging/scripts")
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "tierfs", Arch: r.arch, Platform: "linux", Version: version, VersionSchema: "none", Section: "admin", Priority: "optional",
		Maintainer: "The tierfs authors", Description: about, Homepage: "https://github.com/tierfs/tierfs", License: "Apache-2.0", MTime: r.made,
		DisableGlobbing: true,
		Overridables: nfpm.Overridables{
			Recommends: []string{"ca-certificates"},
			Suggests:   []string{"fio", "fuse3"}, // for `tierfs bench`, and for a read-only mount without root
			Contents:   contents,
			Scripts: nfpm.Scripts{
				PostInstall: filepath.Join(scripts, "postinstall.sh"),
				PreRemove:   filepath.Join(scripts, "preremove.sh"),
				PostRemove:  filepath.Join(scripts, "postremove.sh"),
			},
			RPM: nfpm.RPM{BuildHost: "localhost", Group: "System Environment/Daemons"},
		},
	})
	if format == "rpm" {
		info.Release = "1"
	}
	if err := nfpm.PrepareForPackager(info, format); err != nil {
		return nil, err
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = packager.Package(info, &b)
	return b.Bytes(), err
}
