/**
 * Gives the events of a machine to a handler, on the leader. It talks to the node itself, so it
 * needs no token, and a deposed leader can store no position.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { isNodeId, nodeIdRule } from "../../domain/NodeId.ts"
import type { WhileLeading } from "../client/LocalNodes.ts"
import { Compacted } from "../errors/Compacted.ts"
import * as ConsumerEntries from "../machine/encoding/ConsumerEntries.ts"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import type { RaftNode } from "../node/NodeService.ts"
import * as KnownOptions from "../options/KnownOptions.ts"
import { retrying, waitWarning } from "../retries/Retry.ts"
import type { Emitted } from "../StateMachine.ts"
import * as Backoff from "../time/Backoff.ts"
import { IsInHandler } from "./HandlerCommands.ts"

/**
 * Options of a consumer.
 *
 * @category options
 * @since 0.6.0
 */
export interface ConsumerOptions {
  /**
   * The first event of a consumer that the cluster doesn't know yet: the oldest that the machine
   * keeps, or the next one after the leader has registered it. That needs every member connected.
   */
  readonly start: "oldest" | "now"
}

/**
 * Handles one event. `index` is the command's log index, which `titan recover` may change.
 *
 * @category models
 * @since 0.6.0
 */
export type EventHandler<E, R> = (event: E, at: { readonly index: LogIndex }) => Effect.Effect<unknown, unknown, R>

type Node = RaftNode["Service"]
type Progress = ConsumerEntries.Progress

/** A machine, as the process of its client reaches it. */
export interface Host {
  /** Is `undefined` for a machine that runs alone. */
  readonly machine: string | undefined
  readonly whileLeading: WhileLeading | undefined
  readonly events: (node: Node, after: LogIndex) => Stream.Stream<Emitted<unknown>, unknown>
  /** The version whose events the handlers expect. */
  readonly version: number
}

export interface Consumer<R> extends ConsumerOptions {
  readonly name: string
  readonly handler: EventHandler<unknown, R>
}

const pauses: Backoff.Growth = { firstMs: 250, longestMs: 60_000 }

/** The shortest time between two entries with a position. A crash repeats the events of so long. */
const storeEveryMs = 100

const hangingMs = 60_000

/** A new cluster opens its machines and raises its level within these attempts. */
const quietAttempts = 5

/** A new leader refuses entries briefly. Longer pauses would miss its first commands. */
const eagerly = { schedule: Schedule.spaced(2), times: 50 }

const causesMax = 4

/** Only a cause tells why `fetch` has failed. A cause that is no error may hold secrets. */
const causesOf = (error: unknown, left = causesMax): string => {
  const { cause } = Object(error)
  if (!(cause instanceof Error) || left === 0) return ""
  return `; ${cause.name}: ${cause.message || (Object(cause).code ?? "")}${causesOf(cause, left - 1)}`
}

const textOf = (cause: Cause.Cause<unknown>): string => {
  const [first] = Cause.prettyErrors(cause)
  const text = first === undefined
    ? "the handler was interrupted"
    : `${first.name}: ${first.message}${causesOf(Cause.squash(cause))}`
  return text.slice(0, ConsumerEntries.errorLengthMax).toWellFormed()
}

/** One consumer during one term of a leader. */
class Delivery<R> {
  readonly #host: Host
  readonly #consumer: Consumer<R>
  readonly #node: Node
  readonly #changed = Latch.makeUnsafe()
  /** Is open while the handler runs. */
  readonly #busy = Latch.makeUnsafe()
  #attempts = 0
  #progress: Progress = { position: 0, hasBegun: false, failures: 0, error: "" }

  constructor(host: Host, consumer: Consumer<R>, node: Node) {
    this.#host = host
    this.#consumer = consumer
    this.#node = node
  }

  /** Every entry is safe to repeat. */
  #send(entry: () => ConsumerEntries.ConsumerEntry): Effect.Effect<Progress | undefined> {
    const { machine } = this.#host
    const warn = waitWarning(`the consumer ${this.#consumer.name}`)
    let attempts = 0
    const attempt = Effect.suspend(() => {
      const next = entry()
      const bytes = ConsumerEntries.encode(next)
      const reply = this.#node.propose(machine === undefined ? bytes : NamedRequests.encode(machine, bytes))
      const isEarly = ({ _tag }: { readonly _tag: string }): boolean =>
        _tag === "Overloaded" && next._tag === "Open" && attempts === 0
      return Effect.flatMap(Effect.retry(reply, { ...eagerly, while: isEarly }), ConsumerEntries.progressIn)
    })
    return Effect.orDie(
      retrying(attempt, () => true, (error) => ++attempts > quietAttempts ? warn(error) : Effect.void)
    )
  }

  #note(progress: Progress): void {
    this.#progress = progress
    this.#changed.openUnsafe()
  }

  #untilDone<Needs>(work: () => Effect.Effect<unknown, unknown, Needs>): Effect.Effect<unknown, never, Needs> {
    return Effect.catchCause(Effect.suspend(work), (cause) => {
      const { failures } = this.#progress
      this.#busy.closeUnsafe()
      this.#note({ ...this.#progress, failures: failures + 1, error: textOf(cause) })
      const pauseMs = Backoff.pauseMs(pauses, failures)
      return Effect.logWarning("a consumer has failed, and tries the same event again", cause).pipe(
        Effect.annotateLogs({ failures: failures + 1, pauseMs }),
        Effect.andThen(Effect.sleep(pauseMs)),
        Effect.flatMap(() => this.#untilDone(work))
      )
    })
  }

  #attempt(event: unknown, index: LogIndex): Effect.Effect<unknown, unknown, R> {
    this.#attempts++
    this.#busy.openUnsafe()
    const work = this.#consumer.handler(event, { index })
    if (Effect.isEffect(work)) return Effect.scoped(work)
    throw new TypeError("the handler of a consumer must return an Effect; wrap a promise in Effect.tryPromise")
  }

  readonly #handle = ({ events, index }: Emitted<unknown>): Effect.Effect<void, never, R> =>
    Effect.map(
      Effect.forEach(events, (event) => this.#untilDone(() => this.#attempt(event, index)), { discard: true }),
      () => {
        this.#busy.closeUnsafe()
        this.#note({ position: index, hasBegun: true, failures: 0, error: "" })
      }
    )

  readonly #deliver: Effect.Effect<void, unknown, R> = Effect.gen({ self: this }, function*() {
    const { events, machine, version } = this.#host
    const { ownMachines = [] } = yield* this.#node.status
    const running = ownMachines.find((one) => one.machine === machine)
    if (running?.convertsEvents === true && (running.version ?? 1) < version) {
      return yield* Effect.fail(`the consumer waits for the switch to version ${version}, which converts the events`)
    }
    const after = (position: LogIndex) => Stream.runForEach(events(this.#node, position), this.#handle)
    return yield* Effect.catchIf(
      after(this.#progress.position),
      // Each server knows its own oldest event.
      (error): error is Compacted => error instanceof Compacted && !this.#progress.hasBegun,
      ({ revision }) => after(revision)
    )
  })

  /** Reports a handler that hangs. An interruption could repeat work that is only slow. */
  readonly #watch: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    yield* this.#busy.await
    const attempt = this.#attempts
    yield* Effect.sleep(hangingMs)
    if (this.#attempts !== attempt || !this.#busy.isOpen()) return
    const error = `the handler has not finished one event for over ${hangingMs / 1000} s; give it a time limit`
    this.#note({ ...this.#progress, error })
    yield* Effect.logWarning(error)
  }))

  /** Ends if an operator has dropped the consumer. */
  readonly #store: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { name } = this.#consumer
    for (;;) {
      yield* this.#changed.await
      this.#changed.closeUnsafe()
      if ((yield* this.#send(() => ({ _tag: "Report", name, progress: this.#progress }))) === undefined) return
      yield* Effect.sleep(storeEveryMs)
    }
  })

  /** Ends as `#store` does. */
  readonly run: Effect.Effect<void, never, R> = Effect.gen({ self: this }, function*() {
    const { name, start } = this.#consumer
    const stored = yield* this.#send(() => ({ _tag: "Open", name, start }))
    this.#progress = { ...this.#progress, ...stored, failures: 0, error: "" }
    yield* Effect.raceAllFirst([this.#store, this.#watch, this.#untilDone(() => this.#deliver)])
    yield* Effect.logWarning(
      "an operator has dropped this consumer, but the program has it, so it goes on with new events"
    )
  })
}

export const check = (name: string, options: ConsumerOptions, handler: unknown): void => {
  if (!isNodeId(name)) throw new TypeError(`the name of a consumer needs ${nodeIdRule}`)
  if (!["oldest", "now"].includes(Object(options).start) || typeof handler !== "function") {
    throw new TypeError(`the consumer ${name} needs the option start, "oldest" or "now", and then its handler`)
  }
  KnownOptions.check(options, { start: true }, "a consumer")
}

/** A member, so that a copy of the client keeps it. */
const hostKey = Symbol.for("titan/Machine/host")

export const withHost = <C extends object>(client: C, host: Host): C => Object.assign(client, { [hostKey]: host })

/** The consumers that run on each server. Two of one name would skip each other's events. */
const running = new WeakMap<WhileLeading, Set<string>>()

/** Returns at once, because a server may be needed for the majority that elects its leader. */
export const fork = Effect.fnUntraced(function*<R>(
  client: object,
  consumer: Consumer<R>
): Effect.fn.Return<void, never, R | Scope.Scope> {
  const host: Host | undefined = Reflect.get(client, hostKey)
  const { name } = consumer
  if (host?.whileLeading === undefined) {
    const advice = "give it the client of Server.layer, RaftClient.layerNode or a TestCluster, or read events instead"
    return yield* Effect.die(new TypeError(`the consumer ${name} must run inside the servers; ${advice}`))
  }
  const { machine, whileLeading } = host
  const names = running.get(whileLeading) ?? new Set()
  const id = `${machine}/${name}`
  if (names.has(id)) return yield* Effect.die(new TypeError(`two consumers are named ${name}; rename one`))
  running.set(whileLeading, names.add(id))
  yield* Effect.addFinalizer(() => Effect.sync(() => names.delete(id)))
  yield* whileLeading((node) => Effect.forever(Effect.suspend(() => new Delivery(host, consumer, node).run))).pipe(
    Effect.provideService(IsInHandler, true),
    Effect.annotateLogs(machine === undefined ? { consumer: name } : { machine, consumer: name }),
    Effect.forkScoped
  )
})
