package main

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/dirstore"
)

// bareRequests returns the seconds that an fs store takes for the requests that the sharing protocol
// requires of an attach, without a mount or a broker. Each segment needs the PUT of a reference, a
// LIST, a HEAD, and the GET of its sidecar object.
func bareRequests(ctx context.Context, store rig.Store) (took float64, err error) {
	sidecars := map[string]int64{} // sizes by key
	err = filepath.WalkDir(store.Root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != storefmt.SidecarSuffix {
			return err
		}
		info, err := d.Info()
		if err == nil {
			sidecars[path[len(store.Root)+1:]] = info.Size()
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	s, err := dirstore.Open(store.Root)
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, s.Close()) }()
	unix.Sync()
	began := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(64)
	for key, size := range sidecars {
		g.Go(func() error {
			stem := strings.TrimSuffix(key, storefmt.SidecarSuffix)
			put := s.Put(ctx, stem+".0000000000000001.ref", objstore.BytesBody([]byte(`{"volume":"floor"}`)), objstore.PutOptions{})
			_, list := s.List(ctx, stem+".", "")
			_, head := s.Head(ctx, stem+storefmt.LogSuffix)
			_, get := objread.All(ctx, s, key, size)
			return errors.Join(put, list, head, get)
		})
	}
	err = g.Wait()
	return time.Since(began).Seconds(), err
}
