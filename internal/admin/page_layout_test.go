//go:build ci

package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// unfilledRows returns the number of tiles that end a row before its right edge.
	unfilledRows = `[...document.querySelectorAll(".tile")].filter(e => {
		const box = e.getBoundingClientRect(), next = e.nextElementSibling?.getBoundingClientRect();
		return next?.top !== box.top && e.parentElement.getBoundingClientRect().right - box.right > 1;
	}).length`
	// brokenAddresses returns how many occurrences of a text are spread over several lines.
	brokenAddresses = `(address => {
		const walker = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT), tops = [];
		let text = "", broken = 0;
		while (walker.nextNode()) for (let i = 0; i < walker.currentNode.length; i++) {
			const range = new Range();
			range.setStart(walker.currentNode, i);
			range.setEnd(walker.currentNode, i + 1);
			tops.push([...range.getClientRects()].at(-1)?.top);
			text += walker.currentNode.data[i];
		}
		for (let at = text.indexOf(address); at >= 0; at = text.indexOf(address, at + 1)) broken += tops[at] !== tops[at + address.length - 1];
		return text.includes(address) ? broken : "not shown";
	})(%q)`
)

// At any width, the tiles fill their rows and no address is broken.
func TestPageLayout(t *testing.T) {
	addresses := []string{"kafka-1.eu-west.example:9092", "kafka-2.eu-west.example:9092", "10.200.100.103:9092", "s3://kafka-archive/eu-west"}
	plain := status.Status{
		Mountpoint: "/var/lib/kafka", Layout: "kafka", Store: status.Store{Location: addresses[3]},
		Problems: []status.Problem{{Code: "kafka-connection", Problem: "tierfs cannot read from " + addresses[0], Fix: "run `tierfs probe " + addresses[3] + "`"}},
		Cache:    status.Cache{Hits: 999, Misses: 1, ReadBytes: 100 << 20, HitBytes: 25 << 20},
		Kafka:    &status.KafkaConnection{Captured: time.Now(), BootstrapServers: strings.Join(addresses[:3], ",")},
	}
	withBackup := plain
	withBackup.Backup = &status.Backup{State: "on", LastRound: time.Now()}
	withBackup.Cost = &status.Cost{}
	b := startBrowser(t, "about:blank")
	for backup, shownStatus := range map[string]status.Status{"off": plain, "up to date": withBackup} {
		d := &shown{}
		d.status = shownStatus
		s, _ := start(t, &d.fake, func(o *Options) {
			o.Daemon, o.Listen, o.Metrics = d, "127.0.0.1:0", prometheus.NewRegistry()
		})
		b.call("Page.navigate", map[string]any{"url": "http://" + s.Address() + "/"}, nil)
		b.await(fmt.Sprintf(`location.host === %q && document.querySelector(".tile") !== null`, s.Address()))
		text := b.eval(`document.querySelector("main").textContent`)
		for _, want := range []string{"Backup" + backup, "hit rate 25 %"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is not in:\n%s", want, text)
			}
		}
		for _, width := range []int{360, 600, 800, 1280} {
			b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 740, "deviceScaleFactor": 1, "mobile": false}, nil)
			b.await(fmt.Sprint("window.innerWidth === ", width))
			if n := b.eval(unfilledRows); n != "0" {
				t.Errorf("backup %s, width %d: %s rows of tiles have a hole", backup, width, n)
			}
			for _, address := range addresses {
				if n := b.eval(fmt.Sprintf(brokenAddresses, address)); n != "0" {
					t.Errorf("backup %s, width %d: %s is broken: %s", backup, width, address, n)
				}
			}
		}
	}
}
