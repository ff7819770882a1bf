package chunkcache

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

const (
	accessMagic     = "TIERFSAC"
	accessEntrySize = 16
	saveInterval    = time.Minute
	// spaceCheckInterval is short enough that a fast writer cannot use up maxHeadroom between two
	// checks.
	spaceCheckInterval = time.Second
)

var errAccess = errors.New("not an access table")

// accessTable maps the nonce in each file's name to the time of its last read, in Unix nanoseconds.
type accessTable map[uint64]int64

func appendAccess(b []byte, nonce uint64, at int64) []byte {
	b = binary.LittleEndian.AppendUint64(b, nonce)
	return binary.LittleEndian.AppendUint64(b, uint64(at))
}

func sealAccess(b []byte) []byte { return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b)) }

// parseAccess decodes a whole access table.
func parseAccess(b []byte) (accessTable, error) {
	n := len(b) - len(accessMagic) - 8
	if n < 0 || n%accessEntrySize != 0 || string(b[:len(accessMagic)]) != accessMagic {
		return nil, errAccess
	}
	body := b[:len(b)-8]
	if xxh3.Hash(body) != binary.LittleEndian.Uint64(b[len(body):]) {
		return nil, fmt.Errorf("%w: checksum", errAccess)
	}
	t := make(accessTable, n/accessEntrySize)
	for body = body[len(accessMagic):]; len(body) > 0; body = body[accessEntrySize:] {
		t[binary.LittleEndian.Uint64(body)] = int64(binary.LittleEndian.Uint64(body[8:]))
	}
	return t, nil
}

// loadAccess reads the access table of the previous run. It returns nil if there is none.
func (c *Cache) loadAccess() (accessTable, error) {
	fd, err := c.disk.open(accessFile, unix.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("stat %s: %w", accessFile, err)
	}
	if st.Size > maxLength {
		return nil, fmt.Errorf("%w: %d bytes", errAccess, st.Size)
	}
	b := make([]byte, st.Size)
	if err := pread(fd, b, 0); err != nil {
		return nil, fmt.Errorf("read %s: %w", accessFile, err)
	}
	return parseAccess(b)
}

// saveAccess writes the access table. The file is not synced, because its loss affects only the
// order in which files are dropped. The caller holds c.mu, which is released during the write.
func (c *Cache) saveAccess() error {
	b := make([]byte, 0, len(accessMagic)+accessEntrySize*c.space.files+8)
	b = append(b, accessMagic...)
	c.space.eachAccess(func(e *entry, at int64) { b = appendAccess(b, e.owner.(*extent).nonce, at) })
	c.mu.Unlock()
	defer c.mu.Lock()
	b = sealAccess(b)
	return c.withSpace(int64(len(b)), func() error { return c.disk.replace(accessFile, b) })
}

// replace atomically replaces the content of a file at the top level of the cache directory.
func (d disk) replace(name string, data []byte) error {
	part := name + partSuffix
	fd, err := d.open(part, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC)
	if err != nil {
		return err
	}
	err = pwrite(fd, data, 0)
	if cerr := unix.Close(fd); err == nil {
		err = cerr
	}
	if err == nil {
		err = unix.Renameat(d.dir, part, d.dir, name)
	}
	if err != nil {
		unix.Unlinkat(d.dir, part, 0)
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// housekeep saves the access table, monitors the free disk space and memory, and trims the cache on
// request.
func (c *Cache) housekeep() {
	save := time.NewTicker(saveInterval)
	check := time.NewTicker(spaceCheckInterval)
	defer save.Stop()
	defer check.Stop()
	trim := time.NewTimer(0)
	<-trim.C
	defer trim.Stop()
	var last time.Time
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-save.C:
			c.buffers.drop()
			c.retryDispose()
			c.mu.Lock()
			c.space.backfills.prune(time.Now())
			var err error
			if c.walked {
				err = c.saveAccess()
			}
			c.mu.Unlock()
			if err != nil && !errors.Is(err, unix.ENOSPC) { // a full disk does not count as failing
				c.diskFailed("save access table", err)
			}
		case <-check.C:
			c.refreshMemory()
			c.mu.Lock()
			c.pruneScans()
			c.space.expireAhead(time.Now())
			c.expireUnwritten(time.Now())
			c.mu.Unlock()
			if c.refreshBudget() {
				c.trim()
			}
		case <-c.trimWanted:
			trim.Reset(max(0, c.opts.TrimMinInterval-time.Since(last)))
		case <-trim.C:
			c.trim()
			last = time.Now()
		}
	}
}
