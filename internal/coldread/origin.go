package coldread

import "context"

// Origin is what the kernel says about the thread and the descriptor of a request.
type Origin struct {
	Thread    uint32 // 0 if the thread is unknown, or in another PID namespace
	File      uint64 // the kernel's number for the file
	Off, Size int64  // of a READ
	// Writable is set if the descriptor is open for writing, as each of Kafka's is.
	Writable bool
	// Direct is set if the READ bypasses the page cache. It then has the offset and the size of its
	// thread's call, and that thread gets its error number.
	Direct bool
	// Queued is set if the program itself has chosen O_DIRECT. Its thread may then have many READs in
	// flight. Together, they block at most that thread, and no worker of an io_uring.
	Queued bool
}

type originKey struct{}

// WithOrigin returns a context for a request of the given origin.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, &o)
}

// WithCaller is like WithOrigin, if only the thread is known.
func WithCaller(ctx context.Context, tid uint32) context.Context {
	return WithOrigin(ctx, Origin{Thread: tid})
}

func originOf(ctx context.Context) Origin {
	if o, ok := ctx.Value(originKey{}).(*Origin); ok {
		return *o
	}
	return Origin{}
}

// Caller returns the thread of a request, or 0 if the thread is unknown.
func Caller(ctx context.Context) uint32 { return originOf(ctx).Thread }
