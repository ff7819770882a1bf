package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/testutil/releasetest"
	"github.com/tierfs/tierfs/metrics"
)

// TestReleasedNames checks that scripts, unit files, dashboards and settings that were written for
// a release continue to work.
func TestReleasedNames(t *testing.T) {
	releasetest.Compare(t, "testdata/released.txt", func([]string) []string {
		root, _ := new(program).commands()
		root.InitDefaultHelpCmd()
		return slices.Concat(commandNames(root, root.Name()), exitStatuses(t), settingNames(), storeURLs(t), jsonNames(), routeNames(t), metricNames(t))
	}, `default cache.readahead_max = "4"`, `default cache.readahead_max = "12"`,
		`default fetch.concurrency = "16"`, `default fetch.concurrency = "64"`,
		`default mount.read_ahead = "1 MiB"`, `default upload.concurrency = "4"`)
}

// commandNames lists the commands. It includes the hidden commands, because a released daemon runs
// those of the binary that it is upgraded to.
func commandNames(cmd *cobra.Command, path string) (list []string) {
	for n := range 4 {
		if cmd.Args == nil || cmd.Args(cmd, make([]string, n)) == nil {
			list = append(list, fmt.Sprintf("command %s: %d arguments", path, n))
		}
	}
	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		list = append(list, fmt.Sprintf("flag %s --%s=%s", path, f.Name, f.Value.Type()))
		if f.NoOptDefVal != "" {
			list = append(list, fmt.Sprintf("flag %s --%s", path, f.Name))
		}
		if f.Shorthand != "" {
			list = append(list, fmt.Sprintf("flag %s -%s", path, f.Shorthand))
		}
	})
	for _, c := range cmd.Commands() {
		for _, name := range append([]string{c.Name()}, c.Aliases...) {
			list = append(list, commandNames(c, path+" "+name)...)
		}
	}
	return list
}

func exitStatuses(t *testing.T) (list []string) {
	for _, args := range []string{
		"version", "config", "help", "", "frobnicate", "status", "status /", "status --frobnicate /", "config --cache-size=4", "config --config=/no/such/file",
		"mount /no/such/dir --store=fs:/no/such/dir", "check /no/such/dir --store=fs:/no/such/dir", "probe fs:/no/such/dir", "probe nothing",
	} {
		_, err := runHere(t, nil, strings.Fields(args)...)
		list = append(list, strings.TrimSpace(fmt.Sprintf("exit status %d: tierfs %s", exitStatus(err), args)))
	}
	return list
}

// settingNames lists the keys of the file with their types, and their environment names.
func settingNames() (list []string) {
	var walk func(path string, t reflect.Type)
	walk = func(path string, t reflect.Type) {
		for f := range t.Fields() {
			key := f.Tag.Get("toml")
			switch {
			case key == "":
			case f.Type.Kind() == reflect.Struct:
				walk(path+key+".", f.Type)
			case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
				walk(path+key+"[].", f.Type.Elem())
			default:
				list = append(list, fmt.Sprintf("setting %s%s %s%s", path, key, strings.Repeat("[]", strings.Count(f.Type.String(), "[]")), typeName(f.Type)))
			}
		}
	}
	walk("", reflect.TypeFor[config.Config]())
	for _, k := range config.Keys() {
		list = append(list, fmt.Sprintf("environment %s sets %s", k.Env, k.Path), fmt.Sprintf("default %s = %q", k.Path, k.Default))
	}
	return list
}

func typeName(t reflect.Type) string {
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t.Name()
}

// storeURLs lists the settings that --store sets. It omits the in-memory store sim:, which was
// released but is no longer accepted.
func storeURLs(t *testing.T) (list []string) {
	for _, url := range []string{"fs:/dir", "s3://bucket", "s3://bucket/prefix", "gs://bucket/prefix", "az://account/container/prefix"} {
		settings, err := config.StoreURL(url, "--store")
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range settings {
			list = append(list, fmt.Sprintf("store %s sets %s = %s", url, s.Path, s.Value))
		}
	}
	return list
}

// jsonNames lists the JSON fields of command output, requests and responses.
func jsonNames() (list []string) {
	var walk func(path string, t reflect.Type)
	walk = func(path string, t reflect.Type) {
		switch kind := t.Kind(); {
		case t == reflect.TypeFor[time.Time]():
			list = append(list, path+" time")
		case kind == reflect.Pointer:
			walk(path, t.Elem())
		case kind == reflect.Slice:
			walk(path+"[]", t.Elem())
		case kind == reflect.Map:
			walk(path+"{}", t.Elem())
		case kind == reflect.Struct:
			for f := range t.Fields() {
				name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
				if options == "" && !strings.HasPrefix(path, "json request") {
					list = append(list, path+"."+name+" is always there")
				}
				walk(path+"."+name, f.Type)
			}
		case kind == reflect.Bool, kind == reflect.String:
			list = append(list, path+" "+kind.String())
		default:
			list = append(list, path+" number")
		}
	}
	walk("json status", reflect.TypeFor[admin.Status]())
	walk("json ls", reflect.TypeFor[[]admin.Segment]())
	walk("json line of evict and check", reflect.TypeFor[admin.Line]())
	walk("json request evict", reflect.TypeFor[admin.EvictRequest]())
	walk("json request check", reflect.TypeFor[admin.CheckRequest]())
	walk("json request upgrade", reflect.TypeFor[admin.UpgradeRequest]())
	return list
}

// stubDaemon is a stub daemon that serves the requests without a body.
type stubDaemon struct{ admin.Daemon }

func (stubDaemon) Status(bool) admin.Status { return admin.Status{} }
func (stubDaemon) Pause(bool)               {}
func (stubDaemon) Unmount() error           { return admin.ErrBusy }
func (stubDaemon) Segments(partition string) ([]admin.Segment, error) {
	if partition == "" {
		return nil, admin.ErrNotFound
	}
	return nil, nil
}

// routeNames lists the routes with their responses. POST routes that take a body refuse an empty
// one.
func routeNames(t *testing.T) (list []string) {
	dir := t.TempDir()
	server, err := admin.Listen(admin.Options{
		Daemon: stubDaemon{}, RunDir: dir, Volume: "v", Listen: "127.0.0.1:0", Metrics: prometheus.NewRegistry(),
		Ready: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	server.Serve()
	defer server.Close()
	request := func(network, address string, routes ...string) {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
		for _, route := range routes {
			method, path, _ := strings.Cut(route, " ")
			r, err := http.NewRequestWithContext(t.Context(), method, "http://tierfs"+path, http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			response, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(response.Body)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if response.StatusCode >= 500 || response.StatusCode == http.StatusMethodNotAllowed || (response.StatusCode == http.StatusNotFound && !strings.HasPrefix(string(body), `{"error":`)) {
				t.Errorf("%s: %s", route, response.Status)
			}
			list = append(list, fmt.Sprintf("route of %s: %s answers %d, %s", network, route, response.StatusCode, response.Header.Get("Content-Type")))
		}
	}
	request("unix", admin.SocketPath(dir, "v"), "GET /status", "GET /status?topics=true", "GET /segments", "GET /segments?partition=p", "POST /pause", "POST /resume",
		"POST /unmount", "POST /upgrade", "POST /evict", "POST /check")
	request("tcp", server.Address(), "GET /metrics", "GET /healthz", "GET /readyz", "GET /api/status")
	return list
}

// metricNames lists the metrics with their types and labels, and the label values that exist at
// startup.
func metricNames(t *testing.T) (list []string) {
	registry := prometheus.NewPedanticRegistry()
	m := metrics.New(registry)
	gather := func(write func(name, kind, label, value string)) {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			kind := strings.ToLower(f.GetType().String())
			write(f.GetName(), kind, "", "")
			for _, series := range f.GetMetric() {
				for _, l := range series.GetLabel() {
					write(f.GetName(), kind, l.GetName(), l.GetValue())
				}
			}
		}
	}
	gather(func(name, _, label, value string) {
		if label != "" {
			list = append(list, fmt.Sprintf("metric %s{%s=%q}", name, label, value))
		}
	})
	m.Store.Request("put", "ok", 1, 1)
	m.Store.Retry("put")
	m.Cache.Fetched("orders", 1)
	m.Upload.Uploaded(1, 1)
	m.Upload.Rejected("torn")
	m.Tier.Collect(func() metrics.Snapshot { return metrics.Snapshot{NotEvictable: map[string]int64{"compaction": 1}} })
	gather(func(name, kind, label, _ string) {
		list = append(list, strings.TrimSpace(fmt.Sprintf("metric %s %s %s", name, kind, label)))
	})
	return list
}
