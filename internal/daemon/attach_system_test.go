//go:build system

package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/testutil/uploadtest"
	"github.com/tierfs/tierfs/upload"
)

func TestCopiesObeyTheUploadBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bandwidth = 100 << 10
		store := sim.New(sim.Options{})
		v := replicatest.New(t, store, "v", 0)
		v.Start()
		d := &daemon{conn: &storeconn.Conn{Uploads: bucket.Plain(store)}, background: uploadtest.New(upload.Options{Volume: v.Released, Store: bucket.Plain(store), Bandwidth: bandwidth})}
		d.cfg = config.Default()
		a := &attachCommands{settings: &liveSettings{initial: d.cfg}, conn: d.conn, uploads: d.uploadStore()}
		began := time.Now()
		err := a.putCopy(t.Context(), "copy", objstore.BytesBody(make([]byte, 10*bandwidth)), nil)
		if took := time.Since(began); err != nil || took < 9*time.Second {
			t.Errorf("the copy took %v: %v", took, err)
		}

		// The retries of the store for uploads end after a second cut.
		store.SetHook(func(context.Context, string, string) error {
			store.SetHook(nil)
			return objstore.ErrTransient
		})
		if err := a.putCopy(t.Context(), "unlucky", objstore.BytesBody(nil), nil); err != nil {
			t.Error(err)
		}
	})
}
