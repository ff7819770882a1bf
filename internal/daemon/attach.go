package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload/backup"
)

// attachCommands is the mount's side of `tierfs attach`.
type attachCommands struct {
	settings *liveSettings
	conn     *storeconn.Conn
	uploads  backup.UploadStore
	log      *slog.Logger
	dirs     *attachdir.Mount
}

func newAttachCommands(live *liveSettings, volume *volume.Volume, conn *storeconn.Conn, uploads backup.UploadStore, log *slog.Logger) *attachCommands {
	a := &attachCommands{settings: live, conn: conn, uploads: uploads, log: log}
	c := live.initial
	a.dirs = attachdir.New(attachdir.Options{
		Volume: volume, Store: conn.Checks, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c),
		LogDir: c.Mount.Mountpoint, Put: a.putCopy, OpenSource: a.openSource, Log: log,
		Concurrency: func() int { return live.current().Upload.Concurrency },
	})
	return a
}

// PrepareAttach serves `tierfs attach`.
func (a *attachCommands) PrepareAttach(ctx context.Context, what admin.AttachRequest, progress func(admin.Progress)) (admin.AttachResult, error) {
	plan, err := attachplan.Parse(what.Plan)
	if err != nil {
		return admin.AttachResult{}, err
	}
	report := func(done, total int64) { progress(admin.Progress{Done: done, Total: total}) }
	return attachResult(a.dirs.Prepare(ctx, plan, what.Partitions, report))
}

// DiscardAttach removes the unused directories of an attach that has failed.
func (a *attachCommands) DiscardAttach(ctx context.Context, what admin.AttachRequest) (admin.AttachResult, error) {
	plan, err := attachplan.Parse(what.Plan)
	if err != nil {
		return admin.AttachResult{}, err
	}
	return attachResult(a.dirs.Discard(ctx, plan.ID))
}

func attachResult(r attachdir.Result, err error) (admin.AttachResult, error) {
	result := admin.AttachResult{Node: r.Node, Confirmed: r.Confirmed, Partitions: []admin.AttachedPartition{}}
	for _, o := range r.Partitions {
		result.Partitions = append(result.Partitions, admin.AttachedPartition{Partition: o.Name, Existed: o.Existed, Opened: o.Opened, Refused: human.ErrorText(o.Err)})
	}
	return result, err
}

// putCopy writes an object of a copied segment as an upload would.
func (a *attachCommands) putCopy(ctx context.Context, key string, body objstore.Body, metadata map[string]string) error {
	c := a.settings.current()
	features := a.conn.Features()
	o := objstore.PutOptions{IfAbsent: c.Store.ConditionalWrites && features.ConditionalPut, Metadata: metadata}
	if metadata != nil {
		o.StorageClass = c.Store.StorageClass()
	}

	// The store for uploads gives up soon, because the uploader and the backup have their own retries.
	_, err := objstore.WithRetry(a.uploads, objstore.RetryOptions{}).Put(ctx, key, body, o)
	return err
}

// openSource returns the mount's own connection if a URL names its bucket. Otherwise it opens
// that bucket for reading, with the endpoint and the credentials that the mount's settings have for
// its kind of store.
func (a *attachCommands) openSource(ctx context.Context, url string) (attachdir.Source, error) {
	own := a.settings.current()
	other, err := withBucket(own, url)
	if err != nil {
		return attachdir.Source{}, err
	}
	if storeconn.URL(other) == storeconn.URL(own) {
		return a.withSourceKeys(attachdir.Source{Store: a.conn.Checks, Own: true}, url), nil
	}
	store, _, err := storeconn.Open(ctx, other, storeconn.NoVolume, a.log)
	if err != nil {
		return attachdir.Source{}, err
	}
	closeStore := func() error { return storeconn.Close(store) }
	s := attachdir.Source{Store: a.conn.Checks.WithStore(readOnly{storeconn.FailFast(store, nil, nil)}), Close: closeStore}
	return a.withSourceKeys(s, url), nil
}

// withSourceKeys gives the source of an attach the keys of the prefix in its URL, which the mount's
// identity opens.
func (a *attachCommands) withSourceKeys(s attachdir.Source, url string) attachdir.Source {
	prefix := prefixIn(url, a.settings.initial.Store.Prefix) // the caller has parsed the URL
	if s.Own && prefix == a.settings.initial.Store.Prefix {
		return s
	}
	ring := a.conn.Keys.Other(s.Store, prefix)
	closeStore := s.Close
	s.Store, s.Close = s.Store.WithKeys(ring), func() error {
		if err := ring.Close(); err != nil || closeStore == nil {
			return err
		}
		return closeStore()
	}
	return s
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

var errReadOnly = errors.New("the source of an attach is only read")

func (readOnly) Put(context.Context, string, objstore.Body, objstore.PutOptions) (objstore.PutResult, error) {
	return objstore.PutResult{}, errReadOnly
}

func (readOnly) Delete(context.Context, ...string) error { return errReadOnly }
