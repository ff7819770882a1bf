// Package reserve tracks whether a volume's disk has free space, and reserves some space for when
// it has none. The reserve consists of ballast files, which have allocated blocks but no content,
// and release the blocks on demand.
//
// # Users of the reserve
//
//   - tierfs's own durable steps. Uploads and evictions free a full disk, but need a little space
//     themselves: [Reserve.Step].
//   - Write-back. The kernel has already accepted the data from the broker, so an error would no
//     longer reach the writer: [Reserve.Writeback]. This part follows the limit on dirty pages:
//     [Reserve.Cover].
//   - A broker during startup. Kafka treats a write error at that time as corruption, and truncates
//     its log: [Reserve.WithSpace].
//
// # Checking for free space
//
//	for the broker's next write           [Reserve.Full], [Reserve.WhyFull]
//	for a small file of tierfs            [Reserve.CheckSpaceForStep]
//	for a small file of the broker        [Reserve.HasSpaceForSmallWrite]
//	for a broker startup                  [Reserve.SpaceForStartup]
//	for a copy that the broker makes      [Reserve.UntilFull]
//	for a rehydrated segment              [CheckSpace]
//	as the file system reports it         [linux.SpaceOf]
//	whether an error means lack of space  [linux.NoSpace]
//
// # On disk
//
//	.tierfs/reserve/{00 to 07}  for tierfs's own steps; each step that lacks space removes a file
//	.tierfs/reserve/late        for write-back and startups; each write that lacks space shrinks it
//
// No data is lost if these files are removed, or truncated by a crash: they are recreated when
// there is free space. They count toward the quota of their directory.
package reserve
