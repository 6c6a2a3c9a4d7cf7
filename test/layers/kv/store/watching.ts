/**
 * Reads watches directly from their hub, and describes their events briefly.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Timeline, WatchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Change, WatchEvent } from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import * as WatchFrames from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import type * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"

export const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"))
export const text = (key: Uint8Array): string => Buffer.from(key).toString("latin1")

export const single = (key: string) => ({ from: bytes(key) })
export const prefix = (key: string) => ({
  from: bytes(key),
  to: bytes(key.slice(0, -1) + String.fromCharCode(key.charCodeAt(key.length - 1) + 1))
})
export const everything = { from: bytes(""), to: bytes("") }

/** Small limits, so that tests reach them. */
export const small: WatchHub.Limits = { steps: 5, sliceBytes: 16_000, messageBytes: () => 200, runs: () => 3 }

/** Lets the hub and its readers finish their work. */
export const settle = Effect.repeat(Effect.yieldNow, { times: 200 })

/** Reads a watch, one message at a time. */
export const open = Effect.fnUntraced(function*(
  hub: WatchHub.WatchHub,
  request: WatchRequest,
  clusterId = "here",
  timeline?: Timeline
) {
  const scope = yield* Scope.make()
  const events: Array<WatchEvent> = []
  const pull = yield* Stream.toPull(hub.watch(request, { clusterId, timeline })).pipe(Scope.provide(scope))
  const read = Effect.map(pull, (messages) => void events.push(...messages.flatMap(WatchFrames.decode)))
  return { events, read, close: Scope.close(scope, Exit.void) }
})

/** Reads a watch as fast as its messages arrive. */
export const follow = Effect.fnUntraced(function*(
  hub: WatchHub.WatchHub,
  request: WatchRequest,
  clusterId?: string,
  timeline?: Timeline
) {
  const { close, events, read } = yield* open(hub, request, clusterId, timeline)
  const fiber = yield* Effect.forkChild(Effect.exit(Effect.forever(read)), { startImmediately: true })
  return { events, fiber, close: Effect.andThen(Fiber.interrupt(fiber), close) }
})

export const started = (revision: number): WatchEvent => ({ _tag: "Started", revision, clusterId: "here" })

export const keyOf = (change: Change): string => text(change._tag === "Put" ? change.item.key : change.key)

/**
 * Describes changes briefly: `+a` for a put, `-a` for a delete, `revision:` once, and `…` for a
 * split.
 */
export const brief = (events: ReadonlyArray<WatchEvent>): ReadonlyArray<string> =>
  events.map((event) => {
    if (event._tag !== "Changed") return `${event._tag} ${event.revision}`
    const changes = event.changes.map((change) => `${change._tag === "Put" ? "+" : "-"}${keyOf(change)}`)
    return `${event.revision}: ${changes.join(" ")}${event.isLast ? "" : " …"}`
  })
