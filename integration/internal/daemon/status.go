package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// Status is the part of `tierfs status --json` that scripts may rely on.
type Status struct {
	StaleSeconds float64 `json:"stale_seconds"`

	PID           int    `json:"pid"`
	Binary        string `json:"binary"`
	Writes        string `json:"writes"`
	WritesWhy     string `json:"writes_why"`
	Takeovers     uint64 `json:"takeovers"`
	Volume        string `json:"volume"`
	Owner         bool   `json:"owner"`
	UploadStalled bool   `json:"upload_stalled"`
	UploadLag     int64  `json:"upload_lag_bytes"`
	RecoveryTest  struct {
		State string `json:"state"`
		Why   string `json:"why"`
	} `json:"recovery_test"`
	Kafka struct {
		Writer        string `json:"writer"`
		RecoveryPoint string `json:"recovery_point"`
		Error         string `json:"error"`
		PointDelay    string `json:"point_delay"`
	} `json:"kafka"`
	Store struct {
		Backend   string `json:"backend"`
		Reachable bool   `json:"reachable"`
	} `json:"store"`
	Cache struct {
		Budget   int64 `json:"budget_bytes"`
		Chunks   int64 `json:"chunks"`
		Degraded bool  `json:"degraded"`
	} `json:"cache"`
	Supervisor struct {
		Kind string `json:"kind"`
		PID  int    `json:"pid"`
		Why  string `json:"why"`
	} `json:"holder"`
	BrokerStarts []struct {
		PID              int   `json:"pid"`
		SegmentsOpened   int64 `json:"segments_opened"`
		EvictedBytesRead int64 `json:"evicted_bytes_read"`
	} `json:"broker_starts"`
	Damaged []struct {
		Partition string `json:"partition"`
		Removed   int64  `json:"removed"`
	} `json:"damaged"`
	Segments map[string]int64 `json:"segments"` // by state
	Bytes    map[string]int64 `json:"bytes"`    // by location
}

// Status returns the daemon's current status. On a busy machine, the first response may be stale.
func (d *Daemon) Status(ctx context.Context) (s Status, err error) {
	err = wait.Until(ctx, func() (_ bool, err error) {
		s, err = d.lastStatus(ctx)
		return s.StaleSeconds == 0, err
	})
	return s, err
}

func (d *Daemon) lastStatus(ctx context.Context) (Status, error) {
	out, err := d.Do(ctx, "status", "--json", d.Mountpoint())
	if err != nil {
		return Status{}, err
	}
	var s Status
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		return Status{}, fmt.Errorf("tierfs status --json printed no JSON: %w: %s", err, out)
	}
	return s, nil
}

// Problems returns the problems on the status page, which may be a moment old. It starts no
// process, so it suits polling.
func (d *Daemon) Problems(ctx context.Context) ([]status.Problem, error) {
	page, err := d.Get(ctx, "/api/status")
	if err != nil {
		return nil, err
	}
	var s status.Status
	err = json.Unmarshal([]byte(page), &s)
	return s.Problems, err
}

// Metric returns the sum of a metric's series that have the given labels, or 0 if there are none.
// labels alternates between keys and values.
func (d *Daemon) Metric(ctx context.Context, name string, labels ...string) (float64, error) {
	var page string
	err := wait.Until(ctx, func() (_ bool, err error) {
		page, err = d.Get(ctx, "/metrics")
		stale, _ := sum(page, "tierfs_status_stale_seconds", nil) // 0 after an error
		return stale == 0, err
	})
	if err != nil {
		return 0, err
	}
	if !strings.Contains(page, "tierfs_") {
		return 0, fmt.Errorf("%s has no metrics of tierfs", d.admin)
	}
	return sum(page, name, labels)
}

// Get returns one of the monitoring pages.
func (d *Daemon) Get(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+d.admin+path, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", request.URL, response.Status)
	}
	page, err := io.ReadAll(response.Body)
	return string(page), err
}

func sum(page, name string, labels []string) (float64, error) {
	total := 0.0
	for line := range strings.Lines(page) {
		line = strings.TrimSpace(line)
		space := strings.LastIndexByte(line, ' ') // a label's value may have spaces, too
		if space < 0 {
			continue
		}
		series, value := line[:space], line[space+1:]
		base, rest, _ := strings.Cut(series, "{")
		if base != name {
			continue
		}
		matches := true
		for i := 0; i < len(labels); i += 2 {
			matches = matches && strings.Contains(rest, fmt.Sprintf("%s=%q", labels[i], labels[i+1]))
		}
		if !matches {
			continue
		}
		n, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return 0, fmt.Errorf("metric %s: %w", series, err)
		}
		total += n
	}
	return total, nil
}
