package loopdisk

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// cloudBurst is how much unused time a cloud disk saves up.
	cloudBurst = 20 * time.Millisecond
	// seekDistance is how far a request may begin from the end of the previous one without a seek.
	seekDistance = 4 << 20
	sectorSize   = 512
)

// Limits are the budget that the reads and writes of a cloud volume share. A request has at most
// 256 KiB. The zero value means no limit.
type Limits struct {
	MiB, IOPS int // per second
	// Latency is added to each request, and others proceed meanwhile, as on a network.
	Latency time.Duration
	// Seek occupies the disk before a request that does not continue the previous one, as on a spindle.
	Seek time.Duration
}

// Cloud is a disk with the limits of a cloud volume, which serves requests in their order. It has no
// limits at first.
type Cloud struct {
	*Disk
	sysfs   string
	restore []func() error // a loop device keeps its settings after it is detached
}

// StartCloud creates a disk of size bytes with "ext4" or "xfs" in the empty directory dir. cmd must
// call [ServeCloud] with that directory. The caller must close the disk.
func StartCloud(ctx context.Context, cmd *exec.Cmd, dir, fsType string, size int64) (*Cloud, error) {
	view, point := filepath.Join(dir, "view"), filepath.Join(dir, "disk")
	err := errors.Join(os.Mkdir(view, 0o755), os.Mkdir(point, 0o755), formatCloud(ctx, filepath.Join(dir, imageFile), fsType, size))
	if err != nil {
		return nil, err
	}

	disk, err := start(ctx, cmd, view, point)
	if err != nil {
		return nil, err
	}
	c := &Cloud{Disk: disk}
	if err := mount(filepath.Join(view, imageFile), point, fsType, "", true); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if err := c.tune(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func formatCloud(ctx context.Context, image, fsType string, size int64) error {
	if fsType == "ext4" {
		return Format(ctx, image, size)
	}
	out, err := exec.CommandContext(ctx, "mkfs.xfs", "-q", "-d", fmt.Sprintf("file,name=%s,size=%d", image, size)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mkfs.xfs: %w: %s", err, out)
	}
	return nil
}

// tune gives the loop device the queue of a cloud volume.
func (c *Cloud) tune() error {
	var st unix.Stat_t
	if err := unix.Stat(c.Point, &st); err != nil {
		return err
	}
	c.sysfs = fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))

	return errors.Join(
		c.set("queue/max_sectors_kb", "queue/max_sectors_kb", 256),
		c.set("queue/nr_requests", "queue/nr_requests", 16),
	)
}

// LimitDirty limits the disk's dirty pages, on Linux 6.2 or later. With the kernel's default, the page
// cache would hide starved writes for minutes.
func (c *Cloud) LimitDirty(bytes int) error {
	return errors.Join(
		c.set("bdi/max_bytes", "bdi/max_ratio", bytes),
		c.set("bdi/min_bytes", "bdi/min_ratio", bytes*99/100),
		c.set("bdi/strict_limit", "bdi/strict_limit", 1),
	)
}

// set changes a setting of the device until Close, which restores it through the file savedAs.
func (c *Cloud) set(name, savedAs string, value int) error {
	saved := filepath.Join(c.sysfs, savedAs)
	before, err := os.ReadFile(saved)
	if err != nil {
		return err
	}
	c.restore = append(c.restore, func() error { return os.WriteFile(saved, before, 0) })
	return os.WriteFile(filepath.Join(c.sysfs, name), []byte(strconv.Itoa(value)), 0)
}

// Limit replaces the limits.
func (c *Cloud) Limit(l Limits) error {
	return c.Send("%d %d %d %d", l.MiB, l.IOPS, l.Latency, l.Seek)
}

// UseIdleCPU makes the disk's server run only on cores that are idle, because a real volume takes no
// CPU time from the broker. The disk is then too slow on a saturated machine.
func (c *Cloud) UseIdleCPU(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, "chrt", "--idle", "--all-tasks", "--pid", "0", strconv.Itoa(c.server.PID())).CombinedOutput()
	if err != nil {
		return fmt.Errorf("chrt: %w: %s", err, out)
	}
	return nil
}

// Counters are the totals of a device.
type Counters struct {
	ReadBytes, WrittenBytes, Writes int64
}

// Counters returns what the kernel has counted for the device.
func (c *Cloud) Counters() (Counters, error) {
	stat, err := os.ReadFile(filepath.Join(c.sysfs, "stat"))
	if err != nil {
		return Counters{}, err
	}
	var read, writes, written, other int64
	_, err = fmt.Fscan(strings.NewReader(string(stat)), &other, &other, &read, &other, &writes, &other, &written)
	return Counters{ReadBytes: read * sectorSize, WrittenBytes: written * sectorSize, Writes: writes}, err
}

// Close removes the disk.
func (c *Cloud) Close() error {
	err := c.Limit(Limits{})
	for _, restore := range c.restore {
		err = errors.Join(err, restore())
	}
	return errors.Join(err, c.Disk.Close())
}

// ServeCloud is the main function of the process that [StartCloud] starts.
func ServeCloud(dir string) error {
	// A cached image would take the memory that the broker and tierfs would have on a real disk.
	image, err := os.OpenFile(filepath.Join(dir, imageFile), os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer image.Close()

	var b budget
	go b.follow(bufio.NewReader(os.Stdin)) // ends with the process
	hook := func(r Request, work func() error) error {
		if r.Kind == Read || r.Kind == Write {
			time.Sleep(time.Until(b.reserve(r.Offset, r.Length)))
		}
		return work()
	}
	return serve(image, filepath.Join(dir, "view"), hook, func() { fmt.Println("ready") }, true)
}

// budget schedules requests within the limits.
type budget struct {
	mu     sync.Mutex
	limits Limits
	free   time.Time // when all accepted requests are done
	head   int64     // where the latest request ends
}

// follow applies the commands of [Cloud.Limit].
func (b *budget) follow(commands *bufio.Reader) {
	for {
		var l Limits
		if _, err := fmt.Fscanln(commands, &l.MiB, &l.IOPS, &l.Latency, &l.Seek); err != nil {
			return
		}
		b.mu.Lock()
		b.limits = l
		b.mu.Unlock()
	}
}

// reserve returns when a request of n bytes at off is done.
func (b *budget) reserve(off, n int64) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.limits == (Limits{}) {
		return time.Time{}
	}

	if earliest := time.Now().Add(-cloudBurst); b.free.Before(earliest) {
		b.free = earliest
	}
	byBytes := time.Duration(n) * time.Second / time.Duration(b.limits.MiB<<20)
	b.free = b.free.Add(max(byBytes, time.Second/time.Duration(b.limits.IOPS)))

	if max(off-b.head, b.head-off) > seekDistance {
		b.free = b.free.Add(b.limits.Seek)
	}
	b.head = off + n

	// The saved-up time shortens the transfer, but not the latency.
	if now := time.Now(); b.free.Before(now) {
		return now.Add(b.limits.Latency)
	}
	return b.free.Add(b.limits.Latency)
}
