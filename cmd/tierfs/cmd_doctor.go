package main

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
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/cli/doctor"
	"github.com/tierfs/tierfs/objstore/location"
)

func (p *program) doctorCommand() *cobra.Command {
	var bundle string
	cmd := &cobra.Command{
		Use:   "doctor [DIR]",
		Short: "Check that this machine, a directory and a store are ready for a mount",
		Long: `Doctor checks what a mount needs: root, the kernel, FUSE, the open file limit, the settings, the
broker's data directory DIR, and the store. It prints OK, WARNING or ERROR for each, with the fix.
For a mounted DIR it also prints the problems that "tierfs status" reports.

Doctor changes nothing in DIR. It tests the store as "tierfs probe" does, with a test object that it
deletes again. The exit status is 1 if there is an ERROR.`,
		Example: `  # Check everything before the first mount
  tierfs doctor /var/lib/kafka --store s3://my-bucket/kafka

  # Collect status, settings, metrics and logs for a bug report
  tierfs doctor --bundle help.tar.gz /var/lib/kafka`,
		Args: between(0, 1),
	}
	flags := addSettingFlags(cmd)
	hideUnusedFlags(cmd, "take-ownership")
	cmd.Flags().StringVar(&bundle, "bundle", "", "also write a support bundle, without credentials, to `FILE` (.tar.gz)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var extra []config.Setting
		if len(args) == 1 {
			extra = append(extra, config.Setting{Path: "mount.source", Value: args[0], Where: "DIR"})
		}
		c, err := flags.load(p, extra...)
		return interruptible(cmd.Context(), func(ctx context.Context) error { return p.doctor(ctx, c, err, bundle) })
	}
	return cmd
}

// doctor prints the diagnoses, and returns errFound if a mount would fail. If the settings could
// not be loaded, c is nil and settingsErr is the error.
func (p *program) doctor(ctx context.Context, c *config.Config, settingsErr error, bundle string) error {
	found := doctor.Diagnose(ctx, c, settingsErr, p.runDir)
	var report bytes.Buffer
	printDiagnoses(io.MultiWriter(&report, p.stdout), found)
	if bundle != "" {
		if err := p.writeBundle(ctx, bundle, c, report.Bytes()); err != nil {
			return err
		}
		fmt.Fprintf(p.stdout, "wrote %s: it contains names of topics, hosts and paths, but no credentials; review it before you share it\n", bundle)
	}
	if slices.ContainsFunc(found, func(d doctor.Diagnosis) bool { return d.Fix != "" && !d.Warning }) {
		return errFound
	}
	return nil
}

func printDiagnoses(w io.Writer, found []doctor.Diagnosis) {
	out := textBlock{w: w}
	var errs, warnings int64
	for _, d := range found {
		switch {
		case d.NotChecked:
			out.line("", "not checked", d.Finding)
			continue
		case d.Fix == "":
			out.line("", "OK", d.Finding)
			continue
		case d.Warning:
			warnings++
			out.line("", "WARNING", d.Finding)
		default:
			errs++
			out.line("", "ERROR", d.Finding)
		}
		out.line("", "what to do", d.Fix)
	}
	fmt.Fprintf(w, "\nfound %s and %s\n", human.Quantity(errs, "error"), human.Quantity(warnings, "warning"))
}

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

// writeBundle writes a support bundle. A file that cannot be collected contains the error instead.
// c is nil if the settings are invalid.
func (p *program) writeBundle(ctx context.Context, path string, c *config.Config, report []byte) (err error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--bundle: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	zip := gzip.NewWriter(file)
	out := tar.NewWriter(zip)
	now := time.Now()
	for _, part := range p.bundleFiles(c, report) {
		limited, cancel := context.WithTimeout(ctx, bundleFileTimeout)
		text, err := part.read(limited)
		cancel()
		if err != nil {
			text = append(text, "\nunavailable: "+human.OneLine(err)+"\n"...)
		}
		text = []byte(location.Redact(string(text)))
		header := &tar.Header{Name: "tierfs/" + part.name, Mode: 0o600, Size: int64(len(text)), ModTime: now}
		if err := out.WriteHeader(header); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if _, err := out.Write(text); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return errors.Join(out.Close(), zip.Close())
}

func (p *program) bundleFiles(c *config.Config, report []byte) []bundleFile {
	parts := []bundleFile{
		{"doctor.txt", func(context.Context) ([]byte, error) { return report, nil }},
		{"version.txt", func(ctx context.Context) ([]byte, error) {
			var out bytes.Buffer
			err := (&program{stdout: &out, stderr: io.Discard}).run(ctx, []string{"version"})
			return out.Bytes(), err
		}},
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
		parts = append(parts, bundleFile{"status.json", func(ctx context.Context) ([]byte, error) { return p.statusText(ctx, c.Mount.Source) }})
	}
	if c.Admin.Listen != "" {
		parts = append(parts, bundleFile{"metrics.txt", func(ctx context.Context) ([]byte, error) { return scrape(ctx, c.Admin.Listen) }})
	}
	return parts
}

func (p *program) statusText(ctx context.Context, source string) ([]byte, error) {
	client, _, err := admin.Connect(p.runDir, source)
	if err != nil {
		return nil, err
	}
	s, err := client.Status(ctx, true)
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
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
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
