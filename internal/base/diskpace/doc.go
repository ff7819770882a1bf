// Package diskpace limits tierfs' own disk I/O to what the broker leaves. A cloud volume has one
// budget for reads and writes, so unlimited reads starve the broker's writes.
//
// A [Pacer] needs no rate and knows nothing about the device. It has two controls:
//
//   - The window limits the bytes in flight to what the disk transfers in 20 ms. It halves whenever a
//     request takes longer, or the broker waits for the disk. An idle disk is then fully used, but
//     during a write-back, one request of 256 KiB queues behind all of the broker's.
//   - That is not enough if the kernel prefers reads, as its write-back throttling does. The pacer
//     therefore also yields while write-back lags, and then admits only five requests a second.
//
// Waiting requests are admitted in the order of their [Work], but no kind of work starves. While the
// disk is nearly full, uploads may read two bytes for each byte that the broker writes, regardless
// of both controls.
//
// A context carries the pacer and the kind of work; see [Pacer.For]. I/O with any other context is
// not paced, which is right for everything that a broker's thread waits for. Data in the page cache
// is not paced either; see [ShareCPU]. The package stores nothing.
package diskpace
