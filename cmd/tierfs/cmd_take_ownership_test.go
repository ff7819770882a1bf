package main

import (
	"io"
	"net/http"
	"regexp"
	"strings"
)

// page requests a path from the HTTP listener, whose address is in the log.
func (w *world) page(path string) (code int, body string) {
	w.t.Helper()
	text, _ := w.daemon.log()
	all := regexp.MustCompile(`monitoring=(\S+:\d+)`).FindAllStringSubmatch(text, -1)
	if all == nil {
		w.t.Fatal("nothing listens")
	}
	address := all[len(all)-1]
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + address[1] + path)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

// isReady checks the response of /readyz.
func (w *world) isReady(code int, words string) {
	w.t.Helper()
	if got, body := w.page("/readyz"); got != code || !strings.Contains(body, words) {
		w.t.Errorf("/readyz answers %d: %s", got, body)
	}
}
