// Package diskpacer limits tierfs' own disk I/O to what the broker leaves. A cloud volume has one
// budget for reads and writes, so unlimited reads starve the broker's writes.
//
// A [Pacer] needs no rate and knows nothing about the device. It has two controls:
//
//   - The window limits the bytes in flight, so that they delay a request only a little beyond the
//     disk's own latency, which the pacer measures. An idle disk is then fully used, however distant
//     it is. Behind the broker's requests the window shrinks, but not below what keeps up with the
//     broker's ingest, and never below one request of 1 MiB, which is worth a seek.
//   - That is not enough if the kernel prefers reads, as its write-back throttling does. The pacer
//     therefore also yields while write-back lags, and then admits only about 1 MiB a second.
//
// Waiting requests are admitted in the order of their [Work], but no kind of work starves. On a
// nearly full disk, the work that frees space comes first, and neither control applies to it while
// the usage rises; see [Pacer.SetUsage].
//
// Reads of a file replace the kernel's read-ahead with requests of up to 8 MiB, except on a disk that
// is both near and fast, where the kernel's costs less CPU time.
//
// A context carries the pacer and the kind of work; see [Pacer.For]. I/O with any other context is
// not paced, which is right for everything that a broker's thread waits for. Data in the page cache
// is not paced either; see [ShareCPU]. The package stores nothing.
package diskpacer
