package config

import (
	"strings"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// storeURLPath is the file's equivalent of --store. It expands to several settings, and is not a
// setting itself.
const storeURLPath = "store.url"

// StoreURL converts the value of --store into settings; see location.ParseURL for the syntax. A
// directory takes its prefix as fs:/dir?prefix=name. If the URL has no prefix, store.prefix is
// unchanged. where is the flag's name.
func StoreURL(raw, where string) ([]Setting, error) {
	b, err := location.ParseURL(unquote(raw))
	if err != nil {
		return nil, &Error{
			Where: where, Problem: err.Error(),
			Remedy: "write fs:/dir, s3://bucket/prefix, gs://bucket/prefix or az://account/container/prefix",
		}
	}
	list := []Setting{{Path: "store.backend", Value: b.Backend, Where: where}}
	if dir, prefix, ok := strings.Cut(b.FS.Path, "?prefix="); ok {
		b.FS.Path = dir
		list = append(list, Setting{Path: "store.prefix", Value: prefix, Where: where})
	}
	for _, s := range []Setting{
		{Path: "store.fs.path", Value: b.FS.Path},
		{Path: "store.s3.bucket", Value: b.S3.Bucket},
		{Path: "store.azure.account", Value: b.Azure.Account},
		{Path: "store.azure.container", Value: b.Azure.Container},
		{Path: "store.gcs.bucket", Value: b.GCS.Bucket},
		{Path: "store.prefix", Value: b.Prefix},
	} {
		if s.Value != "" {
			list = append(list, Setting{Path: s.Path, Value: s.Value, Where: where})
		}
	}
	return list, nil
}

// Location returns the settings in the form that backend.Open takes.
func (s *Store) Location() location.Config {
	return location.Config{
		Backend:               s.Backend,
		Prefix:                s.Prefix,
		ConnectionIdleTimeout: s.ConnectionIdleTimeout.Std(),
		CAFile:                s.CAFile,
		Proxy:                 s.Proxy,
		FS:                    s.FS,
		S3:                    s.S3,
		GCS:                   s.GCS,
		Azure:                 s.Azure,
	}
}

// StorageClass returns the storage class of segment objects, or "" for the bucket's default.
func (s *Store) StorageClass() string {
	if s.Backend == "s3" {
		return s.S3.StorageClass
	}
	return ""
}
