package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"os"
	"strings"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Media types of the OCI image specification.
const (
	typeIndex    = "application/vnd.oci.image.index.v1+json"
	typeManifest = "application/vnd.oci.image.manifest.v1+json"
	typeConfig   = "application/vnd.oci.image.config.v1+json"
	typeLayer    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// A descriptor names a blob of an image.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    *platform         `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

type platform struct {
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
}

// blobs are the files of an image whose names are their digests.
type blobs []file

func (b *blobs) add(mediaType string, data []byte) descriptor {
	digest := digestOf(data)
	*b = append(*b, file{path: "blobs/" + strings.Replace(digest, ":", "/", 1), data: data, mode: 0o644})
	return descriptor{MediaType: mediaType, Digest: digest, Size: len(data)}
}

func (b *blobs) addJSON(mediaType string, v any) (descriptor, error) {
	data, err := json.Marshal(v)
	return b.add(mediaType, data), err
}

func digestOf(data []byte) string {
	sum := sha256.Sum256(data)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// image makes a container image with the program, certificates and nothing else. The archive is an
// OCI layout that `docker load` of older versions reads as well.
func (r release) image(version string) ([]byte, error) {
	layer, err := r.layer()
	if err != nil {
		return nil, err
	}
	small, err := zipped(layer)
	if err != nil {
		return nil, err
	}
	tag := "tierfs:" + strings.NewReplacer("~", "-", "+", "-").Replace(version)
	var all blobs
	config, err := all.addJSON(typeConfig, map[string]any{
		"created": r.made.Format(time.RFC3339), "architecture": r.arch, "os": "linux",
		"config": map[string]any{
			"Entrypoint": []string{"/usr/bin/tierfs"}, "Env": []string{"PATH=/usr/sbin:/usr/bin"},
			"Labels": map[string]string{
				"org.opencontainers.image.title": "tierfs", "org.opencontainers.image.version": version, "org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
		"rootfs":  map[string]any{"type": "layers", "diff_ids": []string{digestOf(layer)}},
		"history": []map[string]string{{"created": r.made.Format(time.RFC3339), "created_by": "packaging/packager"}},
	})
	if err != nil {
		return nil, err
	}
	content := all.add(typeLayer, small)
	manifest, err := all.addJSON(typeManifest, map[string]any{"schemaVersion": 2, "mediaType": typeManifest, "config": config, "layers": []descriptor{content}})
	if err != nil {
		return nil, err
	}
	manifest.Platform = &platform{r.arch, "linux"}
	manifest.Annotations = map[string]string{"org.opencontainers.image.ref.name": strings.TrimPrefix(tag, "tierfs:"), "io.containerd.image.name": "docker.io/library/" + tag}

	blob := func(d descriptor) string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }
	for name, v := range map[string]any{
		"oci-layout":    map[string]string{"imageLayoutVersion": "1.0.0"},
		"index.json":    map[string]any{"schemaVersion": 2, "mediaType": typeIndex, "manifests": []descriptor{manifest}},
		"manifest.json": []map[string]any{{"Config": blob(config), "RepoTags": []string{tag}, "Layers": []string{blob(content)}}},
	} {
		data, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		all = append(all, file{path: name, data: data, mode: 0o644})
	}
	sortFiles(all)
	return tarOf(all, r.made)
}

// layer returns the tar of the image's root directory.
func (r release) layer() ([]byte, error) {
	binary, err := os.ReadFile(r.binary)
	if err != nil {
		return nil, err
	}
	licenses, err := r.licenseFiles("usr/share/")
	if err != nil {
		return nil, err
	}
	list := []file{
		{path: "usr/bin/tierfs", data: binary, mode: 0o755},
		{path: "usr/sbin/mount.tierfs", link: "../bin/tierfs"},
		{path: "etc/ssl/certs/ca-certificates.crt", data: authorities(), mode: 0o644},
		{path: "run/"}, // for control sockets
		{path: "etc/passwd", data: []byte("root:x:0:0:root:/root:/usr/bin/tierfs\n"), mode: 0o644},
		{path: "etc/group", data: []byte("root:x:0:\n"), mode: 0o644},
	}
	list = append(list, licenses...)
	sortFiles(list)
	return tarOf(list, r.made)
}

// authorities returns Mozilla's root certificates as PEM. It omits those with name constraints,
// which PEM cannot express.
func authorities() []byte {
	var b bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			// writing to memory cannot fail
			_ = pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})
		}
	}
	return b.Bytes()
}
