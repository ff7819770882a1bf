//go:build system

package admin

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
)

// Topic names are chosen by the broker's clients. The browser shows them literally, in every view
// down to a single segment.
func TestPageInBrowser(t *testing.T) {
	s := startPage(t)
	b := startBrowser(t, "http://"+s.Address()+"/")
	b.await(`document.querySelector("#topics .row") !== null`)
	b.eval(`document.querySelector("#topics .row").click()`)
	b.await(`document.querySelector(".cells .cell") !== null`)
	b.eval(`document.querySelector(".cells .cell").click()`)
	b.await(`document.querySelector(".cell.segment") !== null`)
	b.eval(`document.querySelector(".cell.segment").click()`)
	b.await(`document.querySelector(".detail") !== null`)
	if got := b.eval(`document.querySelectorAll("img, main script").length + " " + document.title.startsWith("run")`); got != "0 false" {
		t.Errorf("names became markup: %s", got)
	}
	text := b.eval(`document.querySelector("main").textContent`)
	if n := strings.Count(text, markup); n < 15 {
		t.Errorf("the names are shown %d times:\n%s", n, text)
	}
	for _, want := range []string{
		"ERROR", "Cold readslatency unknown",
		"3 min behind", "oldest record in no store: " + markup, "not connected", "1 topic and 2 groups, read ",
		"New replicas5 seeded", "3 copied by Kafka (not_stored: 2, timeout: 1)", "orders-0: " + markup,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
	if got := b.eval(`document.documentElement.scrollWidth <= window.innerWidth`); got != "true" {
		t.Error("a phone has to scroll sideways")
	}
	if messages := b.errors(); len(messages) > 0 {
		t.Errorf("the browser complains: %q", messages)
	}
}

// The page takes the latency of cold reads from the daemon's histogram.
func TestPageShowsColdReads(t *testing.T) {
	registry := prometheus.NewRegistry()
	cache := metrics.New(registry).Cache
	d := &shown{}
	d.status = status.Status{Unread: 1, ColdReadsWaiting: 2, Cache: status.Cache{Hits: 900, Misses: 100}}
	s, _ := start(t, &d.fake, func(o *Options) {
		o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", registry
	})

	b := startBrowser(t, "http://"+s.Address()+"/")
	b.await(`document.querySelector("#state").textContent === "STARTING"`)
	b.await(`document.querySelector("#summaries").textContent.includes("Cold readsnone yet")`)

	// The steps keep their own previous sample, so the page's timer cannot change what they see.
	const refresh = `window.tile = ""; readWaits(window.previous).then(w => {
		window.previous = waits = w;
		window.tile = [...coldReadsTile(last).children].map(e => e.textContent).join("; ");
	})`
	for _, step := range []struct {
		reads   int
		seconds float64
		want    string
	}{
		{199, 0.03, "30 ms mean latency; p99 at most 32 ms"},
		{1, 2.03, "40 ms mean latency, now 2.0 s; p99 at most 32 ms"},
		{0, 0, "40 ms mean latency; p99 at most 32 ms"},
		{200, 100, "50.0 s mean latency, now 100.0 s; p99 above 65.5 s"},
	} {
		for range step.reads {
			cache.ColdRead(step.seconds)
		}
		b.eval(refresh)
		b.await(`window.tile !== ""`)

		want := "Cold reads; " + step.want + " since the daemon started; 2 waiting for the store; 100 of 1,000 reads had to wait"
		if got := b.eval("window.tile"); got != want {
			t.Errorf("the tile says\n%s\nwant\n%s", got, want)
		}
	}
}

// startProxy serves the page at /brokers/3, with and without a trailing slash, and returns that URL.
func startProxy(t *testing.T) string {
	t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: startPage(t).Address()})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	server := httptest.NewServer(http.StripPrefix("/brokers/3", proxy))
	t.Cleanup(server.Close)
	return server.URL + "/brokers/3"
}

func TestPageBehindProxy(t *testing.T) {
	address := startProxy(t)
	b := startBrowser(t, address)
	b.await(`document.querySelector("#topics .row") !== null`)
	for _, element := range []string{"document.title", `document.querySelector("h1").textContent`} {
		if got := b.eval(element); !strings.Contains(got, "3 on kafka-3.example") {
			t.Errorf("%s does not name the broker and the host: %q", element, got)
		}
	}
	text := b.eval(`document.querySelector("#problems").innerText`) // as rendered, after CSS
	for _, want := range []string{"a segment is missing", "tierfs check lists", "tierfs cannot evict", "cache.size is"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
	if clipped := b.eval(`[...document.querySelectorAll(".tile div, .row .name")].filter(e => e.scrollWidth > e.clientWidth).map(e => e.textContent).join()`); clipped != "" {
		t.Errorf("cut off on a phone: %s", clipped)
	}

	for _, level := range []string{"#topics .row", ".cells .cell", ".cell.segment"} {
		b.await(`document.querySelector("` + level + `") !== null`)
		b.eval(`document.querySelector("` + level + `").click()`)
	}
	b.await(`document.querySelector(".detail") !== null`)
	fragment := b.eval("location.hash")
	b.eval("window.history.back()")
	b.await(`document.querySelector(".detail") === null && document.querySelector(".cell.segment") !== null`)

	b.call("Page.navigate", map[string]any{"url": address + "/" + fragment}, nil) // a link to the segment
	b.await(`location.pathname.endsWith("/") && document.querySelector(".detail") !== null`)
	b.eval(`location.hash = "topic=" + encodeURIComponent("<img src=x>")`)
	b.await(`document.querySelector("#missing").innerText.includes("<img src=x>") && document.querySelector(".detail, img") === null`)
	if messages := b.errors(); len(messages) > 0 {
		t.Errorf("the browser complains: %q", messages)
	}
}

// The log size leaves out preallocated blocks.
func TestPageShowsLogSize(t *testing.T) {
	d := &shown{}
	d.status = status.Status{Disk: status.Disk{Size: 100 << 30, Used: 50 << 30}, Topics: []status.Topic{
		{Name: "new", LocalBytes: 24 << 30, UploadedBytes: 15 << 30, LocalLogBytes: 19 << 30, UploadedLogBytes: 12 << 30},
		{Name: "empty", LocalBytes: 1 << 30},
		{Name: "sealed", LocalBytes: 10 << 30, UploadedBytes: 1 << 30, LocalLogBytes: 10 << 30, UploadedLogBytes: 1 << 30},
	}}
	s, _ := start(t, &d.fake, func(o *Options) {
		o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", prometheus.NewRegistry()
	})

	b := startBrowser(t, "http://"+s.Address()+"/")
	b.await(`document.querySelector("#topics .row") !== null`)
	text := b.eval(`document.querySelector("main").textContent`)
	for _, want := range []string{"Log size29.0 GiB", "local only 16.0 GiB", "local and uploaded 13.0 GiB", "segments 35.0 GiB", "19.0 GiB local", "10.0 GiB local"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

func TestPageShowsWaitForDisk(t *testing.T) {
	d := &shown{}
	d.status = status.Status{
		Disk: status.Disk{Size: 100 << 30}, Topics: []status.Topic{{Name: "orders"}},
		UploadLagBytes: 6000 << 20, UploadThroughput: &status.Throughput{Ingest: 10 << 20, Upload: 20 << 20, Limit: "disk"},
	}
	s, _ := start(t, &d.fake, func(o *Options) {
		o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", prometheus.NewRegistry()
	})

	b := startBrowser(t, "http://"+s.Address()+"/")
	b.await(`document.querySelector("#summaries .tile") !== null`)
	text := b.eval(`document.querySelector("#summaries").textContent`)
	if want := "waits for the diskThe broker writes 10.0 MiB/s, which leaves 20.0 MiB/s.About 10 min left."; !strings.Contains(text, want) {
		t.Errorf("%q is not in:\n%s", want, text)
	}
}

func TestPageShowsStaleStatus(t *testing.T) {
	d := &shown{}
	d.status = status.Status{
		StaleSeconds: 12, Disk: status.Disk{Size: 100 << 30}, Topics: []status.Topic{{Name: "orders"}}, Backup: &status.Backup{State: "on", AgeSeconds: 12},
	}
	s, _ := start(t, &d.fake, func(o *Options) {
		o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", prometheus.NewRegistry()
	})

	b := startBrowser(t, "http://"+s.Address()+"/")
	b.await(`document.querySelector("#summaries .tile") !== null`)
	text := b.eval(`document.querySelector("#state").textContent + document.querySelector("#summaries").textContent`)
	for _, want := range []string{"STALE · figures are 12 s old", "Records of the last 12 s may be in no store."} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}
