//go:build system

package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// inCluster is a daemon whose cluster has markup in every text, and the given page addresses.
type inCluster struct {
	shown
	pages []string
}

func (d *inCluster) ClusterView() any {
	type object = map[string]any
	var volumes []object
	for _, page := range d.pages {
		volumes = append(volumes, object{
			"name": markup, "node": markup, "host": markup, "health": markup, "severity": markup, "problems": []string{markup + "1"},
			"published": time.Now(), "summary": object{"page": page, "version": markup, "backup": markup},
		})
	}
	problem := object{"severity": markup, "problem": markup, "cure": markup, "detail": markup, "affects": []string{markup, markup}}
	totals := object{"volumes": 1, "summaries": 1, "costs": []object{{"currency": markup, "storage_month": 1}}}
	return object{
		"now": time.Now(), "error": markup, "deleted_topics_error": markup, "deleted_topics_read": time.Now(),
		"cluster":        object{"id": markup, "volumes": volumes, "problems": []object{problem}, "totals": totals},
		"deleted_topics": []object{{"name": markup, "id": markup, "partitions": 1}},
	}
}

// Texts from the store stay text, and only a web address that leads to the other host becomes a link.
func TestClusterInBrowser(t *testing.T) {
	d := &inCluster{pages: []string{
		"http://kafka-2.example:9464/", "https://proxy.example/brokers/3",
		"javascript:document.title='run'", " JavaScript:1", "data:text/html,x", "/relative", "", "http://127.0.0.1:9464/",
	}}
	s, _ := start(t, &d.fake, func(o *Options) {
		o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", prometheus.NewRegistry()
	})
	b := startBrowser(t, "http://"+s.Address()+"/")
	b.await(`document.querySelector("#deleted table") !== null`)
	if got := b.eval(`[...document.links].map(a => a.href).join()`); got != strings.Join(d.pages[:2], ",") {
		t.Errorf("the links are %s", got)
	}
	if got := b.eval(`document.querySelectorAll("img, main script").length + " " + document.title.startsWith("run")`); got != "0 false" {
		t.Errorf("texts became markup: %s", got)
	}
	text := b.eval(`document.querySelector("#cluster").textContent`)
	if n := strings.Count(text, markup); n != 7*len(d.pages)+11 {
		t.Errorf("the texts are shown %d times:\n%s", n, text)
	}
	if got := b.eval(`document.querySelectorAll("#brokers tr.error").length + " " + document.documentElement.scrollWidth`); got != fmt.Sprint(len(d.pages), " 360") {
		t.Errorf("marked rows, and the width on a phone: %s", got)
	}
	if messages := b.errors(); len(messages) > 0 {
		t.Errorf("the browser complains: %q", messages)
	}
}
