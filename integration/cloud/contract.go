package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// contractVariable makes this program run only the store contract, below the URL in its value.
const contractVariable = "TIERFS_TEST_CLOUD_CONTRACT"

// contractBytes is the announced limit of the contract's uploads, without retries.
const contractBytes = 160 << 20

// contractTimeout leaves time for the other steps if the contract hangs.
const contractTimeout = 4 * time.Minute

// contract runs the store contract in a child process, because package testing ends the process,
// and the objects must be deleted afterwards.
func (s *scratch) contract(ctx context.Context) (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}

	var out bytes.Buffer
	cmd := exec.Command(self, "-test.parallel=8")
	cmd.Env = append(os.Environ(), contractVariable+"="+s.url)
	cmd.Stdout, cmd.Stderr = &out, &out
	process, err := child.Start(cmd)
	if err != nil {
		return "", err
	}

	select {
	case <-ctx.Done():
		return "", errors.Join(context.Cause(ctx), process.Kill())
	case <-time.After(contractTimeout):
		return "", errors.Join(fmt.Errorf("not done within %v", contractTimeout), process.Kill())
	case <-process.Done():
	}
	if err := process.Err(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, &out)
	}
	return strings.TrimSuffix(out.String(), "PASS\n"), nil
}

// contractMain is the child process of [scratch.contract]. It does not return.
func contractMain(url string) {
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	test := func(t *testing.T) { testContract(t, url) }
	testing.Main(matchAll, []testing.InternalTest{{Name: "Store", F: test}}, nil, nil)
}

func testContract(t *testing.T, url string) {
	s, err := openScratch(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()

	// As in a mount, the client learns the server's dialect from a probe.
	if _, err := objstore.Probe(t.Context(), s.bare, s.config.Store.Prefix); err != nil {
		t.Fatal(err)
	}

	// The contract is that of a bare store, but a cloud service throttles and fails now and then.
	store := objstore.WithRetry(s.bare, objstore.RetryOptions{})
	var cases, puts, uploaded atomic.Int64
	storetest.Run(t, "contract", func(testing.TB) objstore.Store {
		return &prefixed{store, fmt.Sprintf("%s/contract/%d/", s.config.Store.Prefix, cases.Add(1)), &puts, &uploaded}
	})

	fmt.Printf("%d cases, %d uploads with %d MiB\n", cases.Load(), puts.Load(), uploaded.Load()>>20)
	if uploaded.Load() > contractBytes {
		t.Errorf("that is more than the announced %d MiB", contractBytes>>20)
	}
}

// prefixed presents the objects below a prefix as a store of their own.
type prefixed struct {
	store          objstore.Store
	prefix         string
	puts, uploaded *atomic.Int64
}

// key returns the key in the bucket. One case uses a key of almost the maximum length, which is
// shortened to leave space for the prefix. An invalid key stays invalid.
func (p *prefixed) key(key string) string {
	whole := p.prefix + key
	if objstore.CheckKey(key) == nil && objstore.CheckKey(whole) != nil {
		return strings.TrimSuffix(whole[:max(len(key), len(p.prefix)+1)], "/")
	}
	return whole
}

func (p *prefixed) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	p.puts.Add(1)
	p.uploaded.Add(body.Size)
	return p.store.Put(ctx, p.key(key), body, opts)
}

func (p *prefixed) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	return p.store.GetRange(ctx, p.key(key), off, n)
}

func (p *prefixed) Head(ctx context.Context, key string) (objstore.Info, error) {
	info, err := p.store.Head(ctx, p.key(key))
	info.Key = strings.TrimPrefix(info.Key, p.prefix)
	return info, err
}

func (p *prefixed) Delete(ctx context.Context, keys ...string) error {
	whole := make([]string, len(keys))
	for i, key := range keys {
		whole[i] = p.key(key)
	}
	return p.store.Delete(ctx, whole...)
}

func (p *prefixed) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if after != "" {
		after = p.prefix + after
	}
	page, err := p.store.List(ctx, p.prefix+prefix, after, opts)
	for i, o := range page.Objects {
		page.Objects[i].Key = strings.TrimPrefix(o.Key, p.prefix)
	}
	return page, err
}
