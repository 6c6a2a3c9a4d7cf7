/**
 * The simulated network between one program and the servers. Requests take time in both directions,
 * and can arrive very late, even after their program has died. Messages for a paused program wait
 * until it resumes.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Scheduler from "effect/Scheduler"
import * as Stream from "effect/Stream"
import * as RequestSizes from "../../layers/client-protocol/RequestSizes.ts"
import { type Answers, type Connection, ofNode } from "../../services/client/Connection.ts"
import type { SubscriptionFailed } from "../../services/errors/RaftErrors.ts"
import * as RaftClient from "../../services/RaftClient.ts"
import type { Process } from "../cluster/Process.ts"
import type { Draws } from "../Draws.ts"
import type { Simulator } from "../simulation/Simulator.ts"
import type { Servers } from "./Servers.ts"

interface Parts {
  readonly servers: Servers
  readonly simulator: Simulator
  readonly clock: Clock.Clock
  readonly draws: Draws
  /** The process of the program. */
  readonly process: Process
}

/** A client closes its connection if the server hasn't answered for this long. */
const silenceMs = 2000

/** The interval at which a subscription's message is retried while the link is cut. */
const retryMs = 50

const lost = new RaftClient.Lost({ reason: "no answer to a probe" })

const unreachable = (reason: string) => Effect.fail(new RaftClient.Unreachable({ reason }))

type Subscribe = NonNullable<Connection["subscribe"]>

/** A batch of commands or queries that a program sends to a server. */
export interface Call {
  readonly kind: "Write" | "Read" | "StaleRead"
  readonly server: string
  readonly requests: ReadonlyArray<Uint8Array>
}

/** Hooks that observe one call, and can delay it. */
export interface Passage {
  /** Receives the function that sends the call. Call it at once, or later to delay the call. */
  readonly admit: (send: () => void) => void
  /**
   * Called with the server's answers before they travel back to the program. A refused request has
   * no answer.
   */
  readonly answered: (answers: ReadonlyArray<Uint8Array | undefined>) => void
}

/** The origin of an answer, or of a message of a subscription. */
export interface Origin {
  /**
   * The number of the cluster that sent it. `Servers.clusters` counts up whenever a new cluster
   * replaces the old one.
   */
  readonly cluster: number
  readonly sentMs: number
}

const valuesOf = (answers: Answers<unknown>) => answers.map((one) => Exit.isSuccess(one) ? one.value : undefined)

export class Link {
  readonly #parts: Parts
  /** While true, nothing arrives in either direction. */
  isCut = false
  /** The fraction of requests and answers that arrive late, and their longest delay. */
  lateRatio = 0
  lateMsMax = 0
  /**
   * Listeners that are called before a write is sent, and again when it has taken effect but its
   * answer has not yet reached the program.
   */
  readonly onWrite = new Set<(moment: "Before" | "After") => void>()
  onCall: ((call: Call) => Passage) | undefined
  /** The origin of the latest answer or message that the program has received. */
  latest: Origin = { cluster: 0, sentMs: 0 }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * Forks an effect on the simulator's own clock and scheduler, so that it goes on while the
   * program is paused or dead.
   */
  #outside<A, E>(effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    const { clock, simulator } = this.#parts
    const placed = effect.pipe(
      Effect.provideService(Clock.Clock, clock),
      Effect.provideService(Scheduler.Scheduler, simulator)
    )
    return Effect.runForkWith(simulator.services())(placed, { scheduler: simulator })
  }

  #delayMs(): number {
    const { draws } = this.#parts
    return draws.happens(this.lateRatio) ? draws.between(1, this.lateMsMax) : draws.between(1, 3)
  }

  /** Sends a call and waits for its answer. The call still arrives if the wait is interrupted. */
  readonly #through =
    (cluster: number) =>
    <A, E>(
      call: () => Effect.Effect<A, E>,
      about?: Call & { readonly answersOf: (answer: A) => ReadonlyArray<Uint8Array | undefined> }
    ): Effect.Effect<A, E | RaftClient.Lost> =>
      Effect.callback<A, E | RaftClient.Lost>((resume) => {
        const { process, simulator } = this.#parts
        const arrive = (exit: Exit.Exit<A, E | RaftClient.Lost>, origin?: Origin) =>
          process.scheduleTask(() => {
            this.latest = origin ?? this.latest
            resume(exit)
          })
        const lose = () => void simulator.after(silenceMs, () => arrive(Exit.fail(lost)))
        const isWrite = about?.kind === "Write"
        if (isWrite) this.onWrite.forEach((tell) => tell("Before"))
        if (this.isCut) return lose()
        const passage = about && this.onCall?.(about)
        const answer = (exit: Exit.Exit<A, E>): void => {
          const answers = Exit.isSuccess(exit) ? about?.answersOf(exit.value) ?? [] : []
          passage?.answered(answers)
          const origin = answers.some((one) => one !== undefined) ? { cluster, sentMs: simulator.nowMs } : undefined
          if (isWrite && origin !== undefined) this.onWrite.forEach((tell) => tell("After"))
          return this.isCut ? lose() : void simulator.after(this.#delayMs(), () => arrive(exit, origin))
        }
        const send = () =>
          void simulator.after(this.#delayMs(), () => this.#outside(Effect.suspend(call)).addObserver(answer))
        return passage === undefined ? send() : passage.admit(send)
      })

  /** Delivers a message to the program, and ends when the program has taken it. */
  #deliver(take: () => void): Effect.Effect<void> {
    const { process, simulator } = this.#parts
    return Effect.callback((resume) => {
      const attempt = (): void => {
        if (this.isCut) return void simulator.after(retryMs, attempt)
        process.scheduleTask(() => {
          take()
          simulator.scheduleTask(() => resume(Effect.void))
        })
      }
      simulator.after(1, attempt)
    })
  }

  /**
   * Fails with `Lost` once the link is cut or the server is paused for about `silenceMs`. This
   * imitates a real client, which probes its server and gives up if no answer comes.
   */
  #silence(url: string): Effect.Effect<never, RaftClient.Lost> {
    const server = this.#parts.servers.processes.get(url)
    const isSilent = Effect.delay(Effect.sync(() => this.isCut || server?.isPaused === true), silenceMs / 2)
    const twice = Effect.zipWith(isSilent, isSilent, (a, b) => a && b)
    return Effect.andThen(Effect.repeat(twice, { until: (is) => is }), Effect.fail(lost))
  }

  /**
   * Reads a subscription outside of the program's process, because the server keeps sending while
   * the program is paused.
   */
  #subscribe(url: string, subscribe: Subscribe): Subscribe {
    const { servers: { clusters: cluster }, simulator } = this.#parts
    return (request) =>
      Stream.unwrap(Effect.gen({ self: this }, function*() {
        type Failure = SubscriptionFailed | RaftClient.Lost
        const queue = yield* Queue.unbounded<Uint8Array, Failure | Cause.Done>()
        const messages = Stream.runForEach(subscribe(request), (message) => {
          const origin = { cluster, sentMs: simulator.nowMs }
          return this.#deliver(() => {
            this.latest = origin
            Queue.offerUnsafe(queue, message)
          })
        })
        const end = (exit: Exit.Exit<void, Failure>) =>
          this.#deliver(() => Exit.isSuccess(exit) ? Queue.endUnsafe(queue) : Queue.failCauseUnsafe(queue, exit.cause))
        const reading = Effect.flatMap(Effect.exit(messages as Effect.Effect<void, Failure>), end)
        yield* Effect.acquireRelease(
          Effect.sync(() => this.#outside(reading)),
          (fiber) => Effect.sync(() => fiber.interruptUnsafe())
        )
        return Stream.interruptWhen(Stream.fromQueue(queue), this.#silence(url))
      }))
  }

  readonly connect: RaftClient.Connect = (url) =>
    Effect.suspend(() => {
      const { servers } = this.#parts
      if (this.isCut) return Effect.delay(unreachable("no answer"), 1000)
      if (!servers.running().includes(url)) return unreachable("connection refused")
      const { openSession, propose, read, readStale, status, subscribe, ...others } = ofNode(
        servers.node(url),
        (id) => id
      )
      const through = this.#through(servers.clusters)
      return Effect.succeed(RequestSizes.limited<RaftClient.Lost>({
        ...others,
        openSession: through(() => openSession),
        propose: (commands) =>
          through(() => propose(commands), {
            kind: "Write",
            server: url,
            requests: commands.map(({ command }) => command),
            answersOf: valuesOf
          }),
        read: (queries, consistency) =>
          through(() => read(queries, consistency), {
            kind: "Read",
            server: url,
            requests: queries,
            answersOf: valuesOf
          }),
        readStale: (query, minIndex) =>
          through(() => readStale(query, minIndex), {
            kind: "StaleRead",
            server: url,
            requests: [query],
            answersOf: ({ answer }) => [answer]
          }),
        status: through(() => status),
        ...(subscribe === undefined ? {} : { subscribe: this.#subscribe(url, subscribe) })
      }))
    })
}
