package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// scratch is a prefix of the bucket that belongs to one run.
type scratch struct {
	url    string
	config *config.Config
	bare   objstore.Store
	store  objstore.Store // bare, with the timeouts and retries of a mount
}

// newScratch chooses a new prefix below url. It sends no request.
func newScratch(ctx context.Context, url string) (*scratch, error) {
	given, err := location.ParseURL(url)
	if err != nil {
		return nil, err
	}
	if given.Backend == "fs" {
		return nil, errors.New("STORE must be a bucket: s3://, gs:// or az://")
	}
	if err := checkEnvironment(); err != nil {
		return nil, err
	}

	return openScratch(ctx, strings.TrimRight(url, "/")+"/tierfs-test-"+strings.ToLower(rand.Text()[:12]))
}

// These patterns match the settings that say how to reach a store, and those among them that say
// where the objects go.
var (
	connectionSetting = regexp.MustCompile(`^store\.(s3\.|gcs\.|azure\.|ca_file$|proxy$|conditional_writes$)`)
	bucketSetting     = regexp.MustCompile(`\.(bucket|account|container)$`)
)

// checkEnvironment refuses the variables with which a mount could write outside the scratch prefix,
// or connect to the caller's Kafka.
func checkEnvironment() error {
	if os.Getenv(config.FileVariable) != "" {
		return fmt.Errorf("this test reads no settings file; unset %s, and use variables such as TIERFS_STORE_S3_REGION", config.FileVariable)
	}

	c, err := config.Load(config.Input{File: os.DevNull, Env: os.Environ()})
	if err != nil {
		return err
	}
	for _, key := range config.Keys() {
		origin := c.Origin(key.Path)
		allowed := connectionSetting.MatchString(key.Path) && !bucketSetting.MatchString(key.Path)
		if origin.Source == config.FromEnv && !allowed {
			return fmt.Errorf("unset %s: this test takes only the store's endpoint, options and credentials from the environment", origin.Where)
		}
	}
	return nil
}

// openScratch opens the prefix that url names.
func openScratch(ctx context.Context, url string) (*scratch, error) {
	flags, err := config.StoreURL(url, "STORE")
	if err != nil {
		return nil, err
	}
	c, err := settings.Load(config.Input{File: os.DevNull, Env: os.Environ(), Flags: flags})
	if err != nil {
		return nil, err
	}

	// The URL that Open returns is not escaped, so a mount could read another prefix from it.
	bare, _, err := storeconn.Open(context.WithoutCancel(ctx), c, storeconn.NoVolume, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return &scratch{url: url, config: c, bare: bare, store: objstore.Decorate(bare, objstore.Options{})}, nil
}

func (s *scratch) close() error { return storeconn.Close(s.bare) }

// deleteAll deletes the objects below the prefix, until a listing shows none.
func (s *scratch) deleteAll(ctx context.Context) (string, error) {
	var objects, bytes int64
	for {
		deleted, err := s.deletePage(ctx)
		if err != nil {
			return "", fmt.Errorf("objects may remain below %s/; delete them yourself:\n%w", s.url, err)
		}
		if len(deleted) == 0 {
			return fmt.Sprintf("%d objects with %s; the prefix is empty", objects, humanize.IBytes(uint64(bytes))), nil
		}

		for _, o := range deleted {
			objects++
			bytes += o.Size
		}
	}
}

// deletePage deletes the first page of the prefix's listing, and returns it.
func (s *scratch) deletePage(ctx context.Context) ([]objstore.Info, error) {
	page, err := objstore.NextPage(ctx, s.store, s.config.Store.Prefix+"/", "", objstore.ListOptions{}) // refuses keys outside the prefix
	if err != nil || len(page.Objects) == 0 {
		return nil, err
	}

	var keys []string
	for _, o := range page.Objects {
		keys = append(keys, o.Key)
	}
	return page.Objects, s.store.Delete(ctx, keys...)
}
