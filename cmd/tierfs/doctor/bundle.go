package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

const (
	journalLines = "20000" // most journal lines in a bundle
	// bundleFileTimeout is how long collecting each file of a bundle may take.
	bundleFileTimeout = 15 * time.Second
)

// bundleFile is a file in a support bundle.
type bundleFile struct {
	name string
	read func(ctx context.Context) ([]byte, error)
}

// Bundle has the inputs of a support bundle.
type Bundle struct {
	Settings *config.Config // nil if they are invalid
	RunDir   string         // has the control sockets
	Report   []byte         // the printed diagnoses
	// Version returns the output of `tierfs version`.
	Version func(context.Context) ([]byte, error)
}

// Write writes the bundle to a new .tar.gz file. A part that cannot be collected contains the error
// instead.
func (b Bundle) Write(ctx context.Context, path string) (err error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--bundle: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	zip := gzip.NewWriter(file)
	out := tar.NewWriter(zip)
	now := time.Now()
	for _, part := range b.files() {
		limited, cancel := context.WithTimeout(ctx, bundleFileTimeout)
		content, err := part.read(limited)
		cancel()
		if err != nil {
			content = append(content, "\nunavailable: "+human.OneLine(err)+"\n"...)
		}
		content = []byte(human.Redact(string(content)))
		header := &tar.Header{Name: "tierfs/" + part.name, Mode: 0o600, Size: int64(len(content)), ModTime: now}
		if err := out.WriteHeader(header); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if _, err := out.Write(content); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return errors.Join(out.Close(), zip.Close())
}

func (b Bundle) files() []bundleFile {
	c := b.Settings
	parts := []bundleFile{
		{"doctor.txt", func(context.Context) ([]byte, error) { return b.Report, nil }},
		{"version.txt", b.Version},
		{"mounts.txt", func(context.Context) ([]byte, error) { return os.ReadFile("/proc/self/mountinfo") }},
		{"memory.txt", func(context.Context) ([]byte, error) { return os.ReadFile("/proc/meminfo") }},
		{"journal.txt", func(ctx context.Context) ([]byte, error) {
			return exec.CommandContext(ctx, "journalctl", "--no-pager", "--output=short-iso-precise", "--lines="+journalLines, "_COMM=tierfs").CombinedOutput()
		}},
	}
	if c == nil {
		return parts
	}
	parts = append(parts, bundleFile{"settings.txt", func(context.Context) ([]byte, error) {
		var out bytes.Buffer
		for _, l := range c.Lines() { // secrets are masked
			fmt.Fprintf(&out, "%s = %s # %s\n", l.Path, l.Value, l.Origin)
		}
		return out.Bytes(), nil
	}})
	if c.Mount.Source != "" {
		status := func(ctx context.Context) ([]byte, error) { return statusText(ctx, b.RunDir, c.Mount.Source) }
		parts = append(parts, bundleFile{"status.json", status})
	}
	if c.Admin.Listen != "" {
		metrics := func(ctx context.Context) ([]byte, error) { return scrape(ctx, c.Admin.Listen) }
		parts = append(parts, bundleFile{"metrics.txt", metrics})
	}
	return parts
}

func statusText(ctx context.Context, runDir, dir string) ([]byte, error) {
	client, _, err := admin.Connect(runDir, dir)
	if err != nil {
		return nil, err
	}
	s, err := client.LastStatus(ctx, true)
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(s, "", "  ")
}

// scrape fetches the metrics from the HTTP listener on this host.
func scrape(ctx context.Context, listen string) ([]byte, error) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return nil, err
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(host, port)+"/metrics", http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}
