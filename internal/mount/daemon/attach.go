package daemon

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/attachdir"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/location"
)

// newAttach configures the mount's side of `tierfs attach`.
func newAttach(d *daemon) *attachdir.Mount {
	return attachdir.New(attachdir.Options{
		Volume: d.volume, Store: d.conn.Checks, Prefix: d.cfg.Store.Prefix, SharePrefix: settings.SharePrefix(d.cfg),
		LogDir: d.cfg.Mount.Mountpoint, Put: d.putCopy, OpenSource: d.openAttachSource, Log: d.log,
		ImportKeys: func(ctx context.Context, keys ...*keyring.Key) error {
			return keystore.Import(ctx, d.conn.Checks, keys...)
		},
	})
}

// PrepareAttach serves `tierfs attach`.
func (d *daemon) PrepareAttach(ctx context.Context, what admin.AttachRequest, progress func(admin.Progress)) (admin.AttachResult, error) {
	plan, err := attachplan.Parse(what.Plan)
	if err != nil {
		return admin.AttachResult{}, err
	}
	return attachResult(d.attach.Prepare(ctx, plan, what.Partitions, func(done, total int64) { progress(admin.Progress{Done: done, Total: total}) }))
}

// DiscardAttach removes the unused directories of an attach that has failed.
func (d *daemon) DiscardAttach(ctx context.Context, what admin.AttachRequest) (admin.AttachResult, error) {
	plan, err := attachplan.Parse(what.Plan)
	if err != nil {
		return admin.AttachResult{}, err
	}
	return attachResult(d.attach.Discard(ctx, plan.ID))
}

func attachResult(r attachdir.Result, err error) (admin.AttachResult, error) {
	result := admin.AttachResult{Node: r.Node, Confirmed: r.Confirmed, Partitions: []admin.AttachedPartition{}}
	for _, o := range r.Partitions {
		result.Partitions = append(result.Partitions, admin.AttachedPartition{Partition: o.Name, Existed: o.Existed, Opened: o.Opened, Refused: message(o.Err)})
	}
	return result, err
}

// putCopy writes an object of a copied segment as an upload would.
func (d *daemon) putCopy(ctx context.Context, key string, body objstore.Body, metadata map[string]string) error {
	c := d.settings()
	features := d.conn.Features()
	o := objstore.PutOptions{IfAbsent: c.Store.ConditionalWrites && features.ConditionalPut, Metadata: metadata}
	if metadata != nil {
		o.StorageClass = c.Store.StorageClass()
	}
	return d.uploadStore().Put(ctx, key, body, o)
}

// openAttachSource returns the mount's own connection if a URL names its bucket. Otherwise it opens
// that bucket for reading, with the endpoint and the credentials that the mount's settings have for
// its kind of store.
func (d *daemon) openAttachSource(ctx context.Context, url string) (attachdir.Source, error) {
	own := d.settings()
	other, err := withBucket(own, url)
	if err != nil {
		return attachdir.Source{}, err
	}
	if storeconn.URL(other) == storeconn.URL(own) {
		return d.withSourceKeys(attachdir.Source{Store: d.conn.Checks, Own: true}, url), nil
	}
	store, _, err := storeconn.Open(ctx, other, storeconn.NoVolume, d.log)
	if err != nil {
		return attachdir.Source{}, err
	}
	s := attachdir.Source{Store: readOnly{storeconn.FailFast(store, nil, nil)}, Close: func() error { return storeconn.Close(store) }}
	return d.withSourceKeys(s, url), nil
}

// withBucket returns a copy of the settings with the bucket of a store URL. It keeps the prefix.
func withBucket(c *config.Config, url string) (*config.Config, error) {
	named, err := location.ParseURL(url)
	if err != nil {
		return nil, err
	}
	other := *c
	switch s := &other.Store; named.Backend {
	case "fs":
		dir, _, _ := strings.Cut(named.FS.Path, "?prefix=")
		s.FS.Path = path.Clean(dir)
	case "s3":
		s.S3.Bucket = named.S3.Bucket
	case "gcs":
		s.GCS.Bucket = named.GCS.Bucket
	case "azure":
		if named.Azure.Account != s.Azure.Account { // the key and the endpoint belong to one account
			s.Azure = config.Azure{Account: named.Azure.Account}
		}
		s.Azure.Container = named.Azure.Container
	default:
		return nil, fmt.Errorf("%s is not a store that topics can be attached from", url)
	}
	other.Store.Backend = named.Backend
	return &other, nil
}

// readOnly guarantees that nothing changes in another bucket.
type readOnly struct{ objstore.Store }

// Unwrap implements storevalue.Wrapper.
func (r readOnly) Unwrap() objstore.Store { return r.Store }

var errReadOnly = errors.New("the source of an attach is only read")

func (readOnly) Put(context.Context, string, objstore.Body, objstore.PutOptions) error {
	return errReadOnly
}

func (readOnly) Delete(context.Context, ...string) error { return errReadOnly }
