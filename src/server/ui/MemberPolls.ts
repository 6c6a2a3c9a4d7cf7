/** Polls the status of every other member. Each has its own loop, so a slow one delays no other. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { type MemberRequests, NoAnswer } from "../../layers/http/MemberRequests.ts"
import type { Obstacle } from "../../services/errors/Obstacle.ts"
import { ServerEvent } from "../../services/status/ServerEvent.ts"
import { ServerStatus } from "../../services/status/ServerStatus.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

/** The results of polling one other server. */
export interface Polled {
  readonly id: string
  readonly url: string
  /** The last status that the server reported, and the monotonic time at which it arrived. */
  readonly seen: { readonly status: ServerStatus; readonly atMs: number } | undefined
  readonly problem: string | undefined
  readonly obstacle?: Obstacle | undefined
}

const everyMs = 500
const timeoutMs = 900

/**
 * The time limit for a poll that follows a failed one. It is longer than `timeoutMs`, because the
 * poll may have to open a new connection, which takes several round trips.
 */
const connectingMs = 3000

const decode = Schema.decodeUnknownEffect(ServerStatus)

interface Options {
  readonly members: MemberRequests
  readonly headers: Readonly<Record<string, string>>
  /** Receives the events of a polled server. `undefined` if the token may not read events. */
  readonly onEvents: ((events: ReadonlyArray<ServerEvent>) => void) | undefined
  /** Called when a server begins or ceases to answer, or follows another leader. */
  readonly onChange: () => void
}

const decodeEvents = Schema.decodeUnknownOption(Schema.Struct({ events: Schema.Array(ServerEvent) }))

const ask = (
  { headers, members }: Options,
  id: string,
  url: string,
  limitMs: number
): Effect.Effect<ServerStatus, NoAnswer> =>
  members.getJson({ id, url, path: "/v1/status", headers }).pipe(
    Effect.flatMap((json) =>
      Effect.mapError(decode(json), () => new NoAnswer({ reason: "its status cannot be read", isSent: true }))
    ),
    Effect.timeoutOrElse({
      duration: limitMs,
      orElse: () => Effect.fail(new NoAnswer({ reason: "does not answer", obstacle: "Timeout", isSent: true }))
    })
  )

export class MemberPolls {
  readonly #options: Options
  readonly #fibers: FiberMap.FiberMap<string>
  readonly #polled = new Map<string, Polled>()

  private constructor(options: Options, fibers: FiberMap.FiberMap<string>) {
    this.#options = options
    this.#fibers = fibers
  }

  static readonly make = (options: Options): Effect.Effect<MemberPolls, never, Scope.Scope> =>
    Effect.map(FiberMap.make<string>(), (fibers) => new MemberPolls(options, fibers))

  get all(): ReadonlyArray<Polled> {
    return [...this.#polled.values()]
  }

  /** Sets the servers to poll: starts polling new ones, and stops polling those not in `urls`. */
  readonly follow = (urls: ReadonlyMap<string, string>): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      for (const [id, { url }] of this.#polled) {
        if (urls.get(id) === url) continue
        this.#polled.delete(id)
        yield* FiberMap.remove(this.#fibers, id)
      }
      for (const [id, url] of urls) {
        if (this.#polled.has(id)) continue
        this.#polled.set(id, { id, url, seen: undefined, problem: undefined })
        yield* FiberMap.run(
          this.#fibers,
          id,
          Effect.forever(Effect.andThen(this.#poll(id, url), Effect.sleep(everyMs)))
        )
      }
    })

  /**
   * Fetches a server's events. Failures are ignored, because the poll of its status reports them.
   */
  readonly #askEvents = (id: string, url: string): Effect.Effect<void> =>
    this.#options.members.getJson({ id, url, path: "/v1/events", headers: this.#options.headers }).pipe(
      Effect.timeout(timeoutMs),
      Effect.map((json) => {
        const found = decodeEvents(json)
        if (found._tag === "Some") this.#options.onEvents?.(found.value.events)
      }),
      Effect.ignore
    )

  readonly #poll = (id: string, url: string): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      const hasFailed = this.#polled.get(id)?.problem !== undefined
      const answer = yield* Effect.result(ask(this.#options, id, url, hasFailed ? connectingMs : timeoutMs))
      const atMs = yield* Effect.clockWith((clock) => Effect.sync(() => monotonicMs(clock)))
      const before = this.#polled.get(id)
      const seen = Result.isSuccess(answer) ? { status: answer.success, atMs } : before?.seen
      const problem = Result.isSuccess(answer) ? undefined : answer.failure.reason
      const obstacle = Result.isSuccess(answer) ? undefined : answer.failure.obstacle
      this.#polled.set(id, { id, url, seen, problem, obstacle })
      const isSame = before?.problem === problem && before?.seen?.status.leader?.id === seen?.status.leader?.id &&
        before?.seen?.status.term === seen?.status.term
      const hasNews = seen?.status.lastEvent !== before?.seen?.status.lastEvent
      if (hasNews && this.#options.onEvents !== undefined) yield* this.#askEvents(id, url)
      if (!isSame) this.#options.onChange()
    })
}
