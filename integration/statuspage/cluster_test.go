//go:build nightly

package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/daemon/mountstatus"
)

func TestMain(m *testing.M) { fixture.Main(m) }

// Broker 1 runs and has deleted a topic. Broker 2 has only a mount, which is paused. The command and
// the pages of both mounts show that.
func TestClusterView(t *testing.T) {
	store := fixture.FSStore(t)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "view"), "view")
	second := fixture.NamedPlain(t, store, "second", s.ID, 2, "")
	second.Mount()
	_, err := second.Daemon.Do(s.Ctx, "pause", second.BackingDir)
	s.Must(err)
	deleteTopic(s, "orders")

	var health []string
	s.Eventually("the store has the health of both mounts", func() (bool, error) {
		health, err = healthIn(s, store)
		return fmt.Sprint(health) == "[1 ok [] 2 warning [paused broker-down]]", err
	})
	table, err := s.Daemon.Do(s.Ctx, "status", "--from", store.URL())
	s.Must(err)
	t.Log("\n" + table)

	addresses := []string{s.Daemon.Admin(), second.Daemon.Admin()}
	for i, address := range addresses {
		page := render(s, address)
		link := fmt.Sprintf(`<a href="http://%s/">`, addresses[1-i])
		for _, want := range []string{link, "<td>ok</td>", "<td>warning: paused, broker-down</td>", "cluster: 2 problems", "<td>orders</td>"} {
			if !strings.Contains(page, want) {
				t.Errorf("the page of broker %d lacks %s:\n%s", i+1, want, page)
			}
		}
	}

	checkWords(s)
}

// checkWords checks that the page names the state and its sections as `tierfs status` does.
func checkWords(s *fixture.Site) {
	status, err := s.Daemon.Do(s.Ctx, "status", s.View())
	s.Must(err)
	page := render(s, s.Daemon.Admin())

	for _, name := range []string{"OK", "Log size", "Disk", "Cold reads", "Backup", "Cluster state", "Chunk cache", "Requests"} {
		if !strings.Contains(page, ">"+name+"<") {
			s.T.Errorf("the page lacks %q:\n%s", name, page)
		}
		if !regexp.MustCompile("(?im)^" + name + "  ").MatchString(status) {
			s.T.Errorf("the status has no line %q:\n%s", name, status)
		}
	}
}

// deleteTopic creates a topic, and deletes it once it is in the backup.
func deleteTopic(s *fixture.Site, name string) {
	records := s.Create(name, 1, 0)
	s.Write(name, records, false, 12)
	s.BackedUp(name, records)
	s.MustDo("delete", "topic="+name)
	s.Eventually("the store has the final manifest", func() (bool, error) {
		keys, err := s.Store.Objects(bucket.FinalManifestPrefix("tierfs", s.Status().Volume), "")
		return len(keys) > 0, err
	})
}

// healthIn returns the node, the health and the problems of each volume, from `tierfs status --from`.
func healthIn(s *fixture.Site, store rig.Store) (health []string, err error) {
	out, err := s.Daemon.Do(s.Ctx, "status", "--json", "--from", store.URL(), "--cluster="+s.ID)
	if err != nil {
		return nil, err
	}
	var report overview.Report
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return nil, err
	}
	for _, v := range report.Clusters[0].Volumes {
		health = append(health, fmt.Sprint(v.Node, " ", v.Health, " ", v.Problems))
	}
	return health, nil
}

// render returns the body of a mount's page as Chromium has built it, once the mount has read the store.
func render(s *fixture.Site, address string) string {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	s.Eventually("the mount has read its cluster", func() (bool, error) {
		resp, err := client.Get("http://" + address + "/api/cluster")
		if err != nil {
			return false, err
		}
		defer resp.Body.Close()
		var view mountstatus.View
		err = json.NewDecoder(resp.Body).Decode(&view)
		return !view.DeletedRead.IsZero(), err
	})
	dom, err := exec.CommandContext(s.Ctx, "chromium-headless-shell", "--no-sandbox", "--disable-gpu",
		"--disable-background-networking", "--disable-component-update", "--user-data-dir="+s.T.TempDir(),
		"--virtual-time-budget=2000", "--dump-dom", "http://"+address+"/").Output()
	s.Must(err)
	_, body, _ := strings.Cut(string(dom), "<main>")
	body, _, _ = strings.Cut(body, "</main>")
	return body
}
