package admin

import (
	"context"
	"net/http"

	"github.com/tierfs/tierfs/metrics/status"
)

// The routes of the control socket. The commands and the daemons of 0.10.0 use the same paths and bodies.
var (
	statusRoute = getRoute[status.Status]{"/status", "topics", func(d Daemon, topics string) (status.Status, error) {
		return d.Status(topics == "true"), nil
	}}
	segmentsRoute   = getRoute[[]Segment]{"/segments", "partition", Daemon.Segments}
	partitionsRoute = getRoute[PartitionList]{"/partitions", "", func(d Daemon, _ string) (PartitionList, error) {
		return d.PartitionList(), nil
	}}

	pauseRoute     = postRoute[none, none]{"/pause", setPaused(true)}
	resumeRoute    = postRoute[none, none]{"/resume", setPaused(false)}
	reloadRoute    = postRoute[none, Reloaded]{"/reload", withoutRequest(Daemon.Reload)}
	rescueRoute    = postRoute[none, RescuedKeys]{"/keys/rescue", withoutRequest(Daemon.RescueKeys)}
	dryRunRoute    = postRoute[EvictRequest, EvictResult]{"/evict/dry-run", Daemon.PlanEviction}
	dropCacheRoute = postRoute[CacheRequest, DropResult]{"/cache/drop", Daemon.DropCache}

	ownRoute = postRoute[OwnRequest, none]{"/own", func(d Daemon, ctx context.Context, r OwnRequest) (none, error) {
		return none{}, d.TakeOwnership(ctx, r)
	}}
	unmountRoute = postRoute[none, UnmountResult]{"/unmount", func(d Daemon, _ context.Context, _ none) (UnmountResult, error) {
		return d.Unmount()
	}}

	evictRoute = streamRoute[EvictRequest, EvictResult]{
		path: "/evict", partial: true, result: func(l *Line) **EvictResult { return &l.Evicted },
		serve: func(d Daemon, ctx context.Context, r EvictRequest, send func(Line)) (EvictResult, error) {
			return d.Evict(ctx, r, func(step EvictStep) { send(Line{Step: &step}) })
		},
	}
	repairRoute = streamRoute[none, EvictResult]{
		path: "/repair", result: evictRoute.result,
		serve: func(d Daemon, ctx context.Context, _ none, send func(Line)) (EvictResult, error) {
			return d.Repair(ctx, func(step EvictStep) { send(Line{Step: &step}) })
		},
	}
	checkRoute = streamRoute[CheckRequest, CheckResult]{
		path: "/check", result: func(l *Line) **CheckResult { return &l.Checked },
		serve: func(d Daemon, ctx context.Context, r CheckRequest, send func(Line)) (CheckResult, error) {
			report := func(f Finding) { send(Line{Finding: &f}) }
			return d.Check(ctx, r, report, func(p Progress) { send(Line{Progress: &p}) })
		},
	}
	rehydrateRoute = streamRoute[RehydrateRequest, RehydrateResult]{
		path: "/rehydrate", result: func(l *Line) **RehydrateResult { return &l.Rehydrated },
		serve: withProgress(Daemon.Rehydrate),
	}
	seedRoute = streamRoute[SeedRequest, SeedResult]{
		path: "/plant", result: func(l *Line) **SeedResult { return &l.Seeded },
		serve: withProgress(Daemon.Seed),
	}
	prepareAttachRoute = streamRoute[AttachRequest, AttachResult]{
		path: "/attach/prepare", result: func(l *Line) **AttachResult { return &l.Attached },
		serve: withProgress(Daemon.PrepareAttach),
	}
	discardAttachRoute = streamRoute[AttachRequest, AttachResult]{
		path: "/attach/discard", result: prepareAttachRoute.result,
		serve: func(d Daemon, ctx context.Context, r AttachRequest, _ func(Line)) (AttachResult, error) {
			return d.DiscardAttach(ctx, r)
		},
	}
	warmRoute = streamRoute[CacheRequest, WarmResult]{
		path: "/cache/warm", partial: true, result: func(l *Line) **WarmResult { return &l.Warmed },
		serve: withProgress(Daemon.WarmCache),
	}

	upgradeRoute = execRoute{"/upgrade"}
)

// routes returns the handler of the control socket.
func routes(d Daemon) http.Handler {
	warmTopicsRoute := warmRoute
	warmTopicsRoute.path += "/topics" // `cache warm --topic` of 0.10.0 uses this path

	mux := http.NewServeMux()
	for _, r := range []route{
		statusRoute, segmentsRoute, partitionsRoute,
		pauseRoute, resumeRoute, reloadRoute, rescueRoute, dryRunRoute, dropCacheRoute, ownRoute, unmountRoute,
		evictRoute, repairRoute, checkRoute, rehydrateRoute, seedRoute, prepareAttachRoute, discardAttachRoute,
		warmRoute, warmTopicsRoute, upgradeRoute,
	} {
		r.register(mux, d)
	}
	return mux
}

func setPaused(paused bool) func(Daemon, context.Context, none) (none, error) {
	return func(d Daemon, _ context.Context, _ none) (none, error) {
		d.Pause(paused)
		return none{}, nil
	}
}

func withoutRequest[Result any](
	method func(Daemon, context.Context) (Result, error),
) func(Daemon, context.Context, none) (Result, error) {
	return func(d Daemon, ctx context.Context, _ none) (Result, error) { return method(d, ctx) }
}

// withProgress sends a line for each progress report of a method.
func withProgress[Request, Result any](
	method func(Daemon, context.Context, Request, func(Progress)) (Result, error),
) func(Daemon, context.Context, Request, func(Line)) (Result, error) {
	return func(d Daemon, ctx context.Context, r Request, send func(Line)) (Result, error) {
		return method(d, ctx, r, func(p Progress) { send(Line{Progress: &p}) })
	}
}
