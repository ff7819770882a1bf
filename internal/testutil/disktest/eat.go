package disktest

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// bite is how many bytes Eat writes at least.
const bite = 32 << 20

// allocate takes the most of a large disk, without a write.
func allocate(f *os.File) error {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &st); err != nil {
		return err
	}
	size := int64(st.Bavail)*st.Bsize - bite
	if size <= 0 {
		return nil
	}
	return unix.Fallocate(int(f.Fd()), 0, 0, size)
}

// Eat takes all the room of a disk, root's included, with one file, and some of 4 KiB beside it
// that begin with its name.
func Eat(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := allocate(f); err != nil {
		return err
	}
	for {
		got, err := nibble(path)
		if err != nil {
			return err
		}
		if got == 0 {
			return crumbs(path)
		}
	}
}

// crumbs takes what is left for a new file, but not for the large one, with small ones beside it.
func crumbs(path string) error {
	for i := 0; ; i++ {
		crumb := fmt.Sprint(path, "-", i)
		err := os.WriteFile(crumb, make([]byte, 4096), 0o600)
		if errors.Is(err, unix.ENOSPC) {
			if err := os.Remove(crumb); !errors.Is(err, os.ErrNotExist) {
				return err
			}
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// nibble appends to a file what the disk still takes, and returns how many bytes that was. What was
// set aside for the file shows when it is closed, and a flush may need room or find some.
func nibble(path string) (got int, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for _, size := range []int{1 << 20, 4096} {
		b := make([]byte, size)
		for err == nil {
			var n int
			n, err = f.Write(b)
			got += n
		}
		if !errors.Is(err, unix.ENOSPC) {
			return got, err
		}
		err = nil
	}
	_ = f.Sync() // it has what it got
	return got, nil
}
