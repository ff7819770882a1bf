package segments

import "github.com/tierfs/tierfs/handle"

// OnLeave sets the function that makes the kernel forget the attributes of an inode. The function
// returns when that is done, or false if the kernel can no longer be reached. It is called with no
// lock held.
func (v *Volume) OnLeave(f func(handle.Handle) bool) { v.writeback.invalidateAttrs.Store(&f) }
