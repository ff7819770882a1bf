package admin

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// canned is a Daemon with a fixed response to each request.
type canned struct{ fake }

var errFailed = errors.New("failed")

func (*canned) PartitionList() PartitionList                    { return PartitionList{Unread: 1} }
func (*canned) TakeOwnership(context.Context, OwnRequest) error { return nil }
func (*canned) Reload(context.Context) (Reloaded, error)        { return Reloaded{}, errFailed }
func (*canned) RescueKeys(context.Context) (RescuedKeys, error) { return RescuedKeys{Keys: 1}, nil }

func (*canned) Evict(context.Context, EvictRequest, func(EvictStep)) (EvictResult, error) {
	return EvictResult{Uploaded: 1}, errFailed
}

func (*canned) PlanEviction(context.Context, EvictRequest) (EvictResult, error) {
	return EvictResult{Uploaded: 2}, nil
}

func (*canned) Rehydrate(context.Context, RehydrateRequest, func(Progress)) (RehydrateResult, error) {
	return RehydrateResult{Segments: 1}, errFailed
}

func (*canned) Seed(context.Context, SeedRequest, func(Progress)) (SeedResult, error) {
	return SeedResult{}, nil
}

func (*canned) DropCache(context.Context, CacheRequest) (DropResult, error) {
	return DropResult{Bytes: 1}, nil
}

func (*canned) WarmCache(context.Context, CacheRequest, func(Progress)) (WarmResult, error) {
	return WarmResult{Segments: 1}, errFailed
}

func (*canned) PrepareAttach(_ context.Context, _ AttachRequest, progress func(Progress)) (AttachResult, error) {
	progress(Progress{1, 2})
	return AttachResult{Node: 1}, nil
}

func (*canned) DiscardAttach(context.Context, AttachRequest) (AttachResult, error) {
	return AttachResult{Node: 2}, nil
}

// The server understands every request that a command of 0.10.0 sends, and responds as that version does.
func TestReleasedRequests(t *testing.T) {
	handler := routes(new(canned))
	for _, c := range []struct{ method, path, body, response string }{
		{"GET", "/status?topics=true", "", `{"problems":`},
		{"GET", "/segments?partition=orders-0", "", `[{"stem":`},
		{"GET", "/partitions", "", `{"partitions":null,"unread":1}`},
		{"POST", "/pause", "", "{}"},
		{"POST", "/resume", "", "{}"},
		{"POST", "/unmount", "", "{}"},
		{"POST", "/reload", "", `{"error":"failed"}`},
		{"POST", "/keys/rescue", "", `{"keys":1,`},
		{"POST", "/own", "{}", "{}"},
		{"POST", "/upgrade", `{"binary":"/new"}`, "{}"},
		{"POST", "/check", "{}", `{"finding":`},
		{"POST", "/evict", "{}", `{"evicted":{"uploaded":1,`},
		{"POST", "/evict/dry-run", "{}", `{"uploaded":2,`},
		{"POST", "/rehydrate", "{}", `{"error":"failed"}`},
		{"POST", "/plant", "{}", `{"planted":`},
		{"POST", "/attach/prepare", "{}", `{"progress":{"done":1,"total":2}}` + "\n" + `{"attached":{"node":1,`},
		{"POST", "/attach/discard", "{}", `{"attached":{"node":2,`},
		{"POST", "/cache/drop", "{}", `{"bytes":1,`},
		{"POST", "/cache/warm", "{}", `{"warmed":{"segments":1,`},
		{"POST", "/cache/warm/topics", `{"topic":"orders"}`, `{"warmed":{"segments":1,`},
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(c.method, c.path, strings.NewReader(c.body)))
		if got := w.Body.String(); !strings.HasPrefix(got, c.response) {
			t.Errorf("%s %s: got %s, want %s", c.method, c.path, got, c.response)
		}
	}
}

func TestWarmSomeTopics(t *testing.T) {
	_, c := start(t, nil, func(o *Options) { o.Daemon = new(canned) })
	result, err := c.WarmCache(t.Context(), CacheRequest{Topic: "orders"}, nil)
	if result.Segments != 1 || err == nil || err.Error() != errFailed.Error() {
		t.Errorf("got %+v, %v", result, err)
	}
}

func TestDaemonWithoutRoute(t *testing.T) {
	dir := tempDir(t)
	l, err := net.Listen("unix", SocketPath(dir, volume))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = server.Serve(l) }()
	defer server.Close()

	_, err = NewClient(dir, volume).WarmCache(t.Context(), CacheRequest{}, nil)
	if !errors.Is(err, errOlderDaemon) {
		t.Errorf("got %v", err)
	}
}
